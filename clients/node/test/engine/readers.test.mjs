// The regular poll never comes in this process.
import assert from "node:assert/strict";
import timers from "node:timers";
import { test } from "node:test";

const quickPollMs = 100;
const { setTimeout } = timers;
let polls = 0;
timers.setTimeout = (callback, delayMs, ...args) =>
  delayMs === quickPollMs ? setTimeout(() => polls++, delayMs) : setTimeout(callback, delayMs, ...args);
await import("holdfast-client");
timers.setTimeout = setTimeout;
const { Cluster } = await import("../support/engine.mjs");
const { until } = await import("../support/processes.mjs");

// Otherwise each reader would learn of its grant one poll after the one before it.
test("behind a pooler, a reader that is granted wakes the next", async (t) => {
  const cluster = await Cluster.start();
  const engine = await cluster.engine("pooled");
  const client = engine.client(t, { ttlMs: 3_600_000 });
  t.after(() => cluster.stop());
  const writer = await client.acquire("a");
  const readers = [];
  for (let i = 0; i < 5; i++) client.acquire("a", { shared: true }).then((grant) => readers.push(grant), assert.ifError);
  await engine.untilWaiters("a", 5);
  await until("a poll that is left out", () => polls > 0);
  await writer.release();
  await until("all readers", () => readers.length === 5);
  await Promise.all(readers.map((reader) => reader.release()));
});
