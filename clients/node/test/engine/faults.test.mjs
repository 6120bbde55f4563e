// Faults that only this client is tested with. clients/conformance has the others.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster, requests } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { runScript, until } from "../support/processes.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());

/** Returns a function that tells how each transaction that has ended a request since its last call has committed. */
async function recordCommits(engine) {
  await engine.sql(`CREATE TABLE commits (setting text);
    CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN INSERT INTO commits VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
    CREATE CONSTRAINT TRIGGER record AFTER DELETE ON ${requests} INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION record()`);
  return () => engine.sql("DELETE FROM commits RETURNING setting");
}

test("a plain release is not synced, but a cancellation is", async (t) => {
  const engine = await cluster.engine();
  const commits = await recordCommits(engine);
  const holder = await engine.client(t).acquire("a");
  const leaving = new AbortController();
  const waiter = engine.client(t).acquire("a", { signal: leaving.signal });
  await engine.untilWaiters("a", 1);
  leaving.abort();
  await assert.rejects(waiter);
  await engine.untilWaiters("a", 0);
  assert.deepEqual(await commits(), ["on"]);
  await holder.release();
  assert.deepEqual(await commits(), ["off"]);
});

// No keepalive is due, so only the reconnect can cause one.
test("a grant that a crash has brought back is dropped at once", async (t) => {
  const engine = await cluster.engine();
  const client = engine.client(t, { ttlMs: 3_600_000 });
  const anchor = await client.acquire("anchor");
  await client.withLock("a", () => engine.sql(`SELECT * INTO saved FROM ${requests} WHERE lock = 'a'`));
  await engine.sql(`INSERT INTO ${requests} TABLE saved`);
  const commits = await recordCommits(engine);
  await cluster.server.stop();
  await cluster.server.start();
  await engine.untilFree("a");
  assert.deepEqual(await commits(), ["on"]);
  anchor.check();
});

test("a release whose answer is lost is no loss of the lock", async (t) => {
  const engine = await cluster.engine();
  const forwarder = await startForwarder(engine.address);
  const grant = await engine.client(t, { engine: engine.url({ address: forwarder.address }) }).acquire("a");
  forwarder.isSilent = true;
  const release = grant.release();
  await engine.untilFree("a");
  forwarder.isSilent = false;
  for (const socket of forwarder.open) socket.destroy();
  await release;
});

test("while the database is silent, a wait is unavailable and not busy, and the process exits", async (t) => {
  const engine = await cluster.engine();
  await engine.client(t).acquire("held");
  const output = await runScript(`
    import { startForwarder } from "./test/support/forwarder.mjs";
    const forwarder = await startForwarder("${engine.address}");
    const client = new Client({ engine: "postgres://postgres@" + forwarder.address + "/${engine.database}", ttlMs: 3_600_000 });
    await client.acquire("anchor");
    forwarder.isSilent = true;
    for (const name of ["held", "free"]) await client.acquire(name, { waitMs: 500 }).catch((error) => console.log(error.code));`);
  assert.equal(output, "unavailable\nunavailable\n");
});

test("dropping the tables loses the locks, and the next call installs them again", async (t) => {
  const engine = await cluster.emptyEngine();
  const client = engine.client(t, { ttlMs: 15_000 });
  const grant = await client.acquire("a");
  await until("the drop", () => engine.sql("DROP SCHEMA holdfast CASCADE").catch(() => {}));
  assert.ok(await grant.waitLost());
  assert.throws(() => grant.check(), /the lock tables were dropped/);
  assert.equal(await client.runOnceFor("a", "monday", () => {}), true);
});
