// What a lock costs while its client holds many others.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());

// Held locks counted against a limit that only a server has, so each further acquire waited for the previous one.
test("acquires share their statements beyond 10,000 held locks", async (t) => {
  const engine = await cluster.engine();
  const forwarder = await startForwarder(engine.address);
  const client = engine.client(t, { engine: engine.url({ address: forwarder.address }) });
  const acquireMany = (prefix, length) => Promise.all(Array.from({ length }, (_, i) => client.acquire(`${prefix}/${i}`)));
  const held = await acquireMany("held", 10_000);
  forwarder.delayMs = 20; // Requests gather while a statement is unanswered.
  const further = await acquireMany("further", 128);
  const statements = forwarder.queries(/"further\//).length;
  assert.ok(statements > 0 && statements <= further.length / 2, `${statements} statements`);
  for (const grant of [...held, ...further]) grant.check();
});
