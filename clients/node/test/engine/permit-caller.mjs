// A caller of semaphore.test.mjs, which describes its part.
import { createInterface } from "node:readline";
import { Client, PostgresGate } from "holdfast-client";
import pg from "pg";

const { DATABASE_URL, ENGINE, TTL_SECONDS } = process.env;
const pool = new pg.Pool({ connectionString: DATABASE_URL }).on("error", () => {});
const gate = new PostgresGate(pool);
const client = new Client({ engine: ENGINE, ttlMs: TTL_SECONDS * 1000 });
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

async function hold({ token }) {
  console.log(`held ${token}`);
  while ((await lines.next()).value === "write") {
    // The text of the token ignores the lease, so only the gate can stop this.
    const write = gate.transaction(token, (tx) => tx.query("INSERT INTO ledger (token) VALUES ($1)", [token]));
    console.log(await write.then(() => "wrote", ({ kind, name }) => kind ?? name));
  }
}

while (!(await lines.next()).done) {
  console.log(await client.withLock("partner", { limit: 3, arm: [gate] }, hold).then(() => "released", ({ name }) => name));
}
