// What calls cost the database.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { runScript, until } from "../support/processes.mjs";

const cluster = await Cluster.start("shared_preload_libraries=pg_stat_statements");
after(() => cluster.stop());

// A text for each order of actions would be a new entry in pg_stat_statements each time.
test("all lists of calls are one statement", async (t) => {
  const engine = await cluster.engine();
  const client = engine.client(t);
  await engine.sql("CREATE EXTENSION pg_stat_statements");
  const entries = () => engine.sql("SELECT query FROM pg_stat_statements WHERE query ~ $1", "holdfast_serve\\(\\$");
  const pairs = async (caller) => {
    for (let round = 0; round < 20; round++) {
      await client.withLock(`order/${caller}`, { limit: 1 + (caller % 2) }, () => round % (caller + 1) === 0 && engine.sql("SELECT"));
    }
  };
  await pairs(0);
  await Promise.all(Array.from({ length: 32 }, (_, caller) => pairs(caller)));
  assert.deepEqual((await entries()).map((query) => query.startsWith("PREPARE")), [true]);
});

// Each acquire of a lock waited for the answer to the one before.
test("the acquires of one lock share a list, in their order", async (t) => {
  const engine = await cluster.engine();
  const forwarder = await startForwarder(engine.address);
  const client = engine.client(t, { engine: engine.url({ address: forwarder.address }) });
  await client.withLock("first", () => {});
  const grants = await Promise.all(Array.from({ length: 300 }, () => client.acquire("api", { limit: 300 })));
  const numbers = grants.map(({ token }) => BigInt(String(token).split("@")[0]));
  await Promise.all(grants.map((grant) => grant.release()));
  assert.ok(numbers.every((number, index) => index === 0 || number > numbers[index - 1]));
  const lists = forwarder.queries(/"action":"acquire"/).length;
  assert.ok(lists < grants.length / 2, `${lists} lists`);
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
  const calls = forwarder.queries(/"action":"acquire"/).join().match(/"lock":"job"/g).length;
  t.diagnostic(`${calls} calls`);
  assert.ok(calls < count / 20, `${calls} calls`);
});
