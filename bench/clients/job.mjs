// Runs the benchmark's whole job: take a lock, update a row in a transaction, and release the lock.
// Usage: BENCH_TREE=CHECKOUT node job.mjs holdfast|redis|advisory HOST:PORT LOCK DSN
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";

/** @typedef {import("pg").PoolClient} Connection */
/** @typedef {{ run: () => Promise<unknown>, close?: () => Promise<unknown> }} Job */

const load = createRequire(import.meta.url); // only make bench-clients installs the packages
const [mode = "", address = "", lock = "", dsn = ""] = process.argv.slice(2);
/** @type {typeof import("pg")} */
const { Pool } = load("pg");
const pool = new Pool({ connectionString: dsn });

/** @param {Connection} tx */
function update(tx) {
  return tx.query("UPDATE jobs SET runs = runs + 1 WHERE name = $1", [lock]);
}

/**
 * It never rolls back, because any error ends the process.
 * @param {(tx: Connection) => Promise<unknown>} work
 */
async function transaction(work) {
  const tx = await pool.connect();
  await tx.query("BEGIN");
  await work(tx);
  await tx.query("COMMIT");
  tx.release();
}

/** @type {Record<string, () => Job>} */
const jobs = {
  holdfast() {
    /** @type {typeof import("holdfast-client")} */
    const { Client, PostgresGate } = load(resolve(process.env.BENCH_TREE ?? ".", "clients/node/dist/index.js"));
    const client = new Client({ servers: address });
    const gate = new PostgresGate(pool);
    return {
      run: () => client.withLock(lock, { arm: [gate] }, (grant) => gate.transaction(grant, update)),
      close: () => client.close(),
    };
  },
  redis() {
    const Redis = load("ioredis");
    const { default: Redlock } = load("redlock");
    const redlock = new Redlock([new Redis(`redis://${address}`)]);
    return {
      async run() {
        const held = await redlock.acquire([lock], 15_000);
        await transaction(update);
        await held.release();
      },
      close: () => redlock.quit(),
    };
  },
  advisory: () => ({
    run: () =>
      transaction(async (tx) => {
        await tx.query("SELECT pg_advisory_xact_lock(hashtext($1))", [lock]);
        await update(tx);
      }),
  }),
};

const job = jobs[mode]?.();
if (!job) throw new Error(`unknown mode "${mode}": want holdfast, redis or advisory`);
for await (const line of createInterface({ input: process.stdin })) {
  const end = performance.now() + Number(line) * 1000;
  let completed = 0;
  while (performance.now() < end) {
    await job.run();
    completed++;
  }
  console.log(String(completed));
}
await job.close?.();
await pool.end();
