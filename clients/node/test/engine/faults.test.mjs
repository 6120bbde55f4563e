// Faults that only this client is tested with. clients/conformance has the others.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { runScript, until } from "../support/processes.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());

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
