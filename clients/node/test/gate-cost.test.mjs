// What a fenced job costs PostgreSQL.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { PostgresGate } from "holdfast-client";
import { TestService } from "holdfast-client/testing";
import pg from "pg";
import { startPostgres } from "./support/postgres.mjs";

const postgres = await startPostgres("autovacuum=off", "shared_preload_libraries=pg_stat_statements");
// One connection keeps the plans that it has made for small tables.
const pool = new pg.Pool({ connectionString: postgres.url, max: 1, idleTimeoutMillis: 0 });
after(() => pool.end().then(() => postgres.stop()));
await pool.query("CREATE TABLE orders (id int)");
await postgres.install("--table", "orders", "--lock-template", "order/{id}");
const gate = new PostgresGate(pool);
const client = new TestService().client();
const arm = [gate];

async function rowsRead() {
  await pool.query("SELECT pg_stat_force_next_flush()");
  const { rows } = await pool.query("SELECT sum(pg_stat_get_tuples_returned(oid))::int AS count FROM pg_class WHERE relnamespace = 'holdfast'::regnamespace");
  return rows[0].count;
}

function job(id) {
  return client.withLock(`order/${id}`, { arm }, (grant) => gate.transaction(grant, (tx) => tx.query("INSERT INTO orders VALUES ($1)", [id])));
}

function carryingJob() {
  const run = ([first, second]) => gate.transaction(first, (tx) => gate.carry(tx, second), { isolation: "repeatable read" });
  return client.withLocks(["order/1", "order/2"], { arm }, run);
}

// Plans that were made for small tables read every lock's mark.
test("with a lock for each order, a job reads few rows of the gate's tables", async () => {
  await job(0);
  await pool.query("ANALYZE");
  for (let round = 0; round < 10; round++) await carryingJob();
  for (let id = 0; id < 400; id++) await job(id);
  for (const [name, run] of Object.entries({ "a new lock": () => job(400), "a known lock": () => job(7), "a carried lock": carryingJob })) {
    const before = await rowsRead();
    await run();
    const rows = (await rowsRead()) - before;
    assert.ok(rows > 0 && rows <= 100, `${rows} rows for ${name}`);
  }
});

// The token was a literal in the CALL, which PostgreSQL does not normalize.
test("a job adds no entry to pg_stat_statements", async () => {
  await pool.query("CREATE EXTENSION pg_stat_statements");
  const entries = async () => (await pool.query("SELECT query FROM pg_stat_statements")).rowCount;
  const joinedJob = (id) =>
    client.withLock(`order/${id}`, { arm }, async (grant) => {
      const connection = await pool.connect();
      await gate.join(connection, grant);
      await gate.leave(connection, grant);
      connection.release();
    });
  await job(1000);
  await joinedJob(1000);
  await entries();
  const before = await entries();
  for (let round = 0; round < 20; round++) await (round % 2 ? job : joinedJob)(1000 + (round % 5));
  assert.equal(await entries(), before);
});
