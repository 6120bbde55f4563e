// A contender of takeovers.test.mjs, which describes its part.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, PostgresGate } from "holdfast-client";
import pg from "pg";

const { DATABASE_URL, ENGINE, LOCK, WRITER } = process.env;
const pool = new pg.Pool({ connectionString: DATABASE_URL }).on("error", () => {});
const gate = new PostgresGate(pool);
const client = new Client({ engine: ENGINE, ttlMs: 2000 });

async function write({ token, tokenNumber }) {
  for (;;) {
    // The text of the token ignores the lease, so only the gate can stop this.
    await gate.transaction(token, (tx) => tx.query("INSERT INTO ledger VALUES ($1, $2, $3)", [LOCK, String(tokenNumber), WRITER]));
    await sleep(50);
  }
}

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
while (!(await lines.next()).done) {
  await client.withLock(LOCK, { arm: [gate] }, write).catch(() => {});
  console.log();
}
