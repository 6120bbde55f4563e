// The contract of run-once calls, with the cases that all clients share.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { TestService } from "holdfast-client/testing";
import { onServer, startBackend } from "./support/backend.mjs";
import { until } from "./support/processes.mjs";
import { sharedCases } from "./support/shared-cases.mjs";
import { warning } from "./support/warnings.mjs";

process.setMaxListeners(0); // Many cases wait for a warning at the same time.
const server = await startBackend();
after(() => server.stop());

const waits = { none: undefined, zero: 0, short: 2000, long: 600_000 };
const optionNames = { skip_running: "skipRunning", retry_failed: "retryFailed" };
const awaiting = (lock) => warning(new RegExp(`waiting for the outcome of key "monday" of lock "${lock}".*skipRunning`));

const double = new TestService();
const backends = {
  [onServer ? "a server" : "the engine"]: { connect: (t) => server.client(t), lose: (lock) => server.revoke(lock, { now: true }) },
  ...(onServer && { "the test double": { connect: () => double.client(), lose: (lock) => double.lose(lock) } }),
};

/** Starts a run in a client of its own, and returns a function that ends it. */
async function startRun(t, backend, lock, key) {
  let finish;
  const run = backend.connect(t).runOnceFor(lock, key, () => new Promise((resolve, reject) => (finish = { resolve, reject })));
  await until("the run to start", () => finish);
  return async (ending) => {
    if (ending === "is-lost") await backend.lose(lock);
    if (ending === "fails") finish.reject(new RangeError());
    else finish.resolve();
    if (ending === "succeeds") await run;
    else await assert.rejects(run, ending === "fails" ? RangeError : { code: "lock-lost" });
  };
}

async function check(t, backend, lock, { key, then, wait, option, result, run, says }) {
  const client = backend.connect(t);
  const options = { waitMs: waits[wait], ...(option && { [optionNames[option]]: true }) };
  let runs = 0;
  let outcome;
  const call = async () => {
    outcome = await client.runOnceFor(lock, "monday", options, () => runs++).then((ran) => ({ code: ran ? "ran" : "skipped" }), (error) => error);
  };
  if (key === "free") {
    await call();
  } else if (key === "own") {
    await client.runOnceFor(lock, "monday", call);
  } else {
    const end = await startRun(t, backend, lock, key === "other" ? "sunday" : "monday");
    const earlierEnding = { succeeded: "succeeds", failed: "fails", lost: "is-lost" }[key];
    if (earlierEnding) await end(earlierEnding);
    const queues = key === "other" || option === "retry_failed";
    const isWaiting = then && (queues ? until("a waiter", async () => (await client.inspect(lock)).waiters === 1) : awaiting(lock));
    const called = call();
    await (isWaiting ?? called);
    if (!earlierEnding) await end(then ?? "succeeds");
    await called;
  }
  assert.deepEqual([outcome.code, outcome.run?.outcome, runs], [result, run, result === "ran" ? 1 : 0], outcome.stack);
  // Only the error for a failed key said so, and not that of a busy lock.
  if (outcome instanceof Error && key !== "own" && run !== "running") assert.match(outcome.stack, /the work is not done/);
  if (says) assert.match(outcome.message, /waitMs.*skipRunning/);
}

for (const [where, backend] of Object.entries(backends)) {
  describe(`run-once calls on ${where}`, { concurrency: 4 }, () => {
    for (const [index, each] of sharedCases("run-once").entries()) {
      test(each.name, (t) => check(t, backend, `${where}/${index}`, each));
    }

    test("a scheduler gets a key that an arming holder gives back", async (t) => {
      const client = backend.connect(t);
      let fail;
      const arm = [{ arm: () => new Promise((_, reject) => (fail = reject)) }];
      const failed = assert.rejects(backend.connect(t).runOnceFor("arming", "monday", { arm }, assert.fail), RangeError);
      await until("the attempt to arm", () => fail);
      const ran = client.runOnceFor("arming", "monday", { skipRunning: true }, () => {});
      await until("a waiter", async () => (await client.inspect("arming")).waiters === 1);
      fail(new RangeError());
      await failed;
      assert.equal(await ran, true);
    });

    test("a retry that cannot get the lock says that the work is not done", async (t) => {
      await (await startRun(t, backend, "retry", "monday"))("fails");
      const end = await startRun(t, backend, "retry", "sunday");
      const retry = backend.connect(t).runOnceFor("retry", "monday", { retryFailed: true, waitMs: 0 }, assert.fail);
      await assert.rejects(retry, { code: "busy", message: /the work is not done/ }).finally(() => end("succeeds"));
    });

    test("a refused release is logged", async (t) => {
      // Only its error told that the lock was still held, and a catch hid that.
      const lock = `${where}/hidden`;
      const logged = warning(new RegExp(`lock "${lock}" records the outcome of its work`));
      await backend.connect(t).runOnceFor(lock, "monday", (grant) => grant.release().catch(() => {}));
      await logged;
    });

    test("a release inside a job's work must know the outcome", async (t) => {
      const client = backend.connect(t);
      const run = (key, work) => client.runOnceFor("releases", key, work);
      const hasFailed = (key) => assert.rejects(run(key, assert.fail), (error) => error.run.outcome === "failed");
      await assert.rejects(run("bare", (grant) => Promise.reject(new RangeError()).finally(() => grant.release())), { code: "invalid", message: /pass failed/ });
      await hasFailed("bare");
      await assert.rejects(run("failed", (grant) => grant.release({ failed: true })), { code: "closed" });
      await hasFailed("failed");
      assert.equal(await run("done", (grant) => grant.release({ failed: false })), true);
      assert.equal(await run("done", assert.fail), false);
    });
  });
}

if (!onServer) {
  test("a call that has seen its key running never runs it", async (t) => {
    const end = await startRun(t, backends["the engine"], "erased", "monday");
    const isWaiting = awaiting("erased");
    const refused = assert.rejects(server.client(t).runOnceFor("erased", "monday", { waitMs: waits.long }, assert.fail), { code: "closed", message: /vanished/ });
    await isWaiting;
    await server.sql("UPDATE holdfast.holdfast_request SET stage = 'refunded' WHERE lock = 'erased'");
    await end("is-lost");
    await refused;
    assert.equal(await server.client(t).runOnceFor("erased", "monday", () => {}), true);
  });
}
