// The warnings come after seconds, so the client's timers run faster in this process.
import assert from "node:assert/strict";
import timers from "node:timers";
import { test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { warning } from "./support/warnings.mjs";

const sweepIntervalMs = 1500;
const { setTimeout } = timers;
let sweeps = 0;
timers.setTimeout = (callback, delayMs, ...args) =>
  delayMs === sweepIntervalMs ? setTimeout(() => callback(sweeps++), 1) : setTimeout(callback, delayMs, ...args);
const { TestService } = await import("holdfast-client/testing");
timers.setTimeout = setTimeout;
const { Schedule } = await import("holdfast-client");

function newClient(t) {
  const client = new TestService().client({ ttlMs: 120_000 });
  t.after(() => client.close({ graceMs: 0 }));
  return client;
}

/** Runs `work`, whose wait is cancelled by the warning. */
async function expectWarning(pattern, work) {
  const controller = new AbortController();
  void warning(pattern).then(() => controller.abort("warned"));
  await assert.rejects(work({ signal: controller.signal }), (reason) => reason === "warned");
}

const nestings = {
  direct: (client, lock, options) => client.withLock(lock, () => client.withLock(lock, options, assert.fail)),
  deep: (client, lock, options) =>
    client.withLock(lock, async () => {
      await setImmediate();
      await client.withLock("between", () => Promise.all([client.acquire(lock, options).then(assert.fail)]));
    }),
  set: (client, lock, options) => client.withLocks(["a", lock], () => client.withLocks(["b", lock], options, assert.fail)),
  election: (client, lock, options) => client.lead(lock, () => client.withLock(lock, options, assert.fail)),
  "shared, behind a writer": (client, lock, options) =>
    client.withLock(lock, { shared: true }, async () => {
      client.withLock(lock, options, () => {}).catch(() => {});
      await client.acquire(lock, { ...options, shared: true });
    }),
};

for (const [lock, nest] of Object.entries(nestings)) {
  test(`a nested request is logged: ${lock}`, (t) =>
    expectWarning(new RegExp(`"${lock}" waits for its own nested request`), (options) => nest(newClient(t), lock, options)));
}

// A scheduled call has a session of its own.
test("a nested request is logged across sessions", async (t) => {
  const client = new TestService().client();
  t.after(() => client.close({ graceMs: 0 }));
  const due = new Schedule("@yearly", "UTC");
  await expectWarning(/"job" waits for its own/, (options) => client.runOnceFor("job", due, () => client.withLock("job", options, assert.fail)));
  await expectWarning(/"outer" waits for its own/, (options) => client.withLock("outer", () => client.runOnceFor("outer", due, options, assert.fail)));
});

test("a request beside a grant from acquire is logged after a minute", async (t) => {
  const client = newClient(t);
  const grant = await client.acquire("handle");
  await expectWarning(/60 s for lock "handle"/, (options) => client.acquire("handle", options));
  await grant.release();
});

// Any wait of 3 s for a lock of the same client was reported.
test("requests from outside the holder are not logged", async (t) => {
  const client = newClient(t);
  const emitWarning = t.mock.method(process, "emitWarning");
  const waiters = [];
  const holder = client.withLock("busy", async () => {
    while ((await client.inspect("busy")).waiters < 2) await sleep(1);
    for (const end = sweeps + 10; sweeps < end; ) await sleep(1);
  });
  while ((await client.inspect("busy")).holders.length === 0) await setImmediate();
  waiters.push(client.withLock("busy", () => {}), client.withLock("other", () => client.withLock("busy", () => {})));
  await holder;
  await Promise.all(waiters);
  assert.equal(emitWarning.mock.callCount(), 0);
});
