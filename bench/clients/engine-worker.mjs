// Uses the PostgreSQL engine, or a lease in a table, for the benchmark. See engine.go.
// Usage: node engine-worker.mjs engine|lease HOST:PORT LOCK CALLERS locks|jobs|PERMITS
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {(caller: number) => Promise<unknown>} Step */

const take = `UPDATE lease SET lock_until = now() + interval '1 h', locked_at = now(), locked_by = 'host'
  WHERE name = $1 AND lock_until <= now()`;
const release = "UPDATE lease SET lock_until = now() WHERE name = $1 AND locked_by = 'host'";
const isDone = "SELECT FROM done WHERE name = $1 AND key = $2";
const done = "INSERT INTO done VALUES ($1, $2, now())";
const permitMs = 5;
const retryMs = 10;

const [mode = "", address = "", prefix = "", callers = "", work = ""] = process.argv.slice(2);
const url = `postgres://postgres@${address}/postgres`;
const permits = Number(work) || 0;
const load = createRequire(resolve(process.env.BENCH_TREE ?? ".", "clients/node/package.json"));

/** @returns {Step} */
function engineStep() {
  /** @type {typeof import("holdfast-client")} */
  const { Client } = load("holdfast-client");
  const client = new Client({ engine: url });
  if (permits) return () => client.withLock(prefix, { limit: permits }, () => sleep(permitMs));
  if (work === "locks") return (caller) => client.withLock(`${prefix}-${caller}`, {}, () => {});
  let key = 0;
  return async (caller) => {
    const hasRun = await client.runOnceFor(`${prefix}-${caller}`, String(key++), {}, () => {});
    if (!hasRun) throw new Error("a new key did not run");
  };
}

/** @returns {Step} */
function leaseStep() {
  /** @type {typeof import("pg")} */
  const { Pool } = load("pg");
  const pool = new Pool({ connectionString: url });
  let key = 0;
  return async (caller) => {
    const values = [`${prefix}-${permits ? caller % permits : caller}`];
    while ((await pool.query(take, values)).rowCount === 0) await sleep(retryMs);
    if (permits) await sleep(permitMs);
    if (work === "jobs") {
      const job = [...values, String(key++)];
      if ((await pool.query(isDone, job)).rowCount === 0) await pool.query(done, job);
    }
    await pool.query(release, values);
  };
}

const step = mode === "engine" ? engineStep() : leaseStep();
for await (const line of createInterface({ input: process.stdin })) {
  const end = performance.now() + Number(line) * 1000;
  let steps = 0;
  await Promise.all(Array.from({ length: Number(callers) }, async (_, caller) => {
    while (performance.now() < end) {
      await step(caller);
      steps++;
    }
  }));
  console.log(String(steps));
}
