// What calls cost the database.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { runScript, until } from "../support/processes.mjs";

const cluster = await Cluster.start("shared_preload_libraries=pg_stat_statements");
after(() => cluster.stop());

// A wrapper was planned for each call. A list of calls would be a new entry in pg_stat_statements each time.
test("only a single call is a plain one", async (t) => {
  const engine = await cluster.engine();
  const client = engine.client(t);
  await engine.sql("CREATE EXTENSION pg_stat_statements");
  const entries = (name) => engine.sql("SELECT query FROM pg_stat_statements WHERE query ~ $1 AND query ~ '^SELECT json_build'", name);
  const pairs = async (caller) => {
    for (let round = 0; round < 20; round++) {
      await client.withLock(`order/${caller}`, { limit: 1 + (caller % 2) }, () => round % (caller + 1) === 0 && engine.sql("SELECT"));
    }
  };
  await pairs(0);
  assert.deepEqual((await entries("holdfast_release")).map((query) => query.includes("json_to_recordset")), [false]);
  await Promise.all(Array.from({ length: 32 }, (_, caller) => pairs(caller)));
  assert.ok((await entries("holdfast_acquire")).length <= 3);
});

// Each process sent a LISTEN with the name of its own channel.
test("waiting clients add a constant number of entries", async (t) => {
  const engine = await cluster.engine();
  await engine.sql("CREATE EXTENSION pg_stat_statements");
  const holder = await engine.client(t).acquire("a");
  const script = `await new Client({ engine: "${engine.url()}", ttlMs: 120_000 }).withLock("a", () => {});`;
  const waiters = Promise.all(Array.from({ length: 4 }, () => runScript(script)));
  await engine.untilWaiters("a", 4);
  await holder.release();
  await waiters;
  const isOurs = "dbid = (SELECT oid FROM pg_database WHERE datname = current_database())";
  const entries = await engine.sql(`SELECT calls::int FROM pg_stat_statements WHERE query ~* $1 AND ${isOurs}`, "listen");
  assert.equal(entries.length, 1);
  assert.ok(entries[0] >= 5);
});

// Each duplicate made three calls in a row, so that many did not learn of the success within a minute.
test("the duplicates of a running key share their calls", async (t) => {
  const count = 10_500;
  const engine = await cluster.engine();
  const forwarder = await startForwarder(engine.address);
  const client = engine.client(t, { engine: engine.url({ address: forwarder.address }) });
  const warnings = t.mock.method(process, "emitWarning", () => {});
  let duplicates;
  await engine.client(t).runOnceFor("job", "monday", {}, async () => {
    const duplicate = () => client.runOnceFor("job", "monday", { waitMs: 600_000 }, assert.fail);
    duplicates = Promise.all(Array.from({ length: count }, duplicate));
    await until("all duplicates", () => warnings.mock.callCount() >= count);
  });
  assert.deepEqual(await duplicates, Array(count).fill(false));
  const calls = forwarder.queries(/holdfast_acquire/).join().match(/"lock":"job"/g).length;
  t.diagnostic(`${calls} calls`);
  assert.ok(calls < count / 20, `${calls} calls`);
});
