import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { after, test } from "node:test";
import { BusyError, LockLostError } from "holdfast-client";
import { TestService } from "holdfast-client/testing";
import { onServer, serverTest, startBackend } from "./support/backend.mjs";
import { packageDir, until } from "./support/processes.mjs";
import { binary, Server } from "./support/server.mjs";

const server = await startBackend();
after(() => server.stop());

test("withLock returns the callback's result and releases", async (t) => {
  const client = server.client(t, { label: "billing" });
  const grant = await client.withLock("basic", { value: onServer ? "grün" : undefined }, async (held) => {
    const { holders, value } = await server.lock("basic");
    assert.deepEqual([holders[0].label, holders[0].token], ["billing", held.token]);
    assert.equal(value, onServer ? Buffer.from("grün").toString("base64") : undefined);
    assert.deepEqual(held.headers, { "Fencing-Token": held.token });
    assert.ok(held.remainingMs() > 0 && held.remainingMs() <= 108_000);
    assert.equal(held.signal.aborted, false);
    held.onLost(() => assert.fail("a release is no loss"));
    return held;
  });
  await server.untilFree("basic");
  assert.equal(grant.signal.reason.reason, "released");
  assert.throws(() => grant.check(), { code: "lock-lost", reason: "released" });
  assert.equal(grant.remainingMs(), 0);
  assert.equal(await grant.waitLost(), false);
  await grant.release();
});

test("withLock releases and passes on the callback's error", async (t) => {
  const failure = new Error("failed");
  await assert.rejects(
    server.client(t).withLock("failing", () => Promise.reject(failure)),
    (error) => error === failure,
  );
  await server.untilFree("failing");
});

test("a busy lock names its holder, and a wait that ends leaves the queue", async (t) => {
  const [holder, other] = [server.client(t, { label: "first" }), server.client(t)];
  const grant = await holder.acquire("busy");
  await assert.rejects(other.acquire("busy", { waitMs: 0 }), (error) => error.code === "busy" && error.holder.label === "first");
  await assert.rejects(holder.acquire("busy", { waitMs: 0 }), (error) => error.code === "held-by-you" && error instanceof BusyError);
  for (const waitMs of [1, 50, 200]) await assert.rejects(other.acquire("busy", { waitMs }), { code: "busy", lock: "busy" });
  await server.untilWaiters("busy", 0);
  await grant[Symbol.asyncDispose]();
  await server.untilFree("busy");
  await other.withLock("busy", { waitMs: 1 }, (held) => held.check());
});

test("a signal cancels the wait, and nothing else", async (t) => {
  const client = server.client(t);
  const controller = new AbortController();
  const grant = await client.acquire("signal", { signal: controller.signal });
  // The wait is longer than a timer can be.
  const waits = Array.from({ length: 20 }, () => client.acquire("signal", { signal: controller.signal, waitMs: 2 ** 40 }));
  await server.untilWaiters("signal", 20);
  controller.abort("enough");
  assert.deepEqual(await Promise.allSettled(waits), Array(20).fill({ status: "rejected", reason: "enough" }));
  await assert.rejects(client.acquire("other", { signal: controller.signal }), (reason) => reason === "enough");
  await grant.release();
  await server.untilFree("signal", "other");
});

test("cancellations at any moment leave nothing held or queued", async (t) => {
  const client = server.client(t);
  const anchor = await client.acquire("anchor"); // Ending the session would hide a leak.
  const attempt = (_, i) => client.withLock(`race/${i % 3}`, { signal: AbortSignal.timeout(i) }, () => {});
  for (const result of await Promise.allSettled(Array.from({ length: 100 }, attempt))) {
    assert.ok(result.status === "fulfilled" || result.reason.name === "TimeoutError", result.reason);
  }
  await server.untilFree("race/0", "race/1", "race/2");
  await anchor.release();
});

test("tasks of one client exclude each other", async (t) => {
  const client = server.client(t);
  let count = 0;
  const increment = async () => {
    const seen = count;
    await server.lock("counter");
    count = seen + 1;
  };
  await Promise.all(Array.from({ length: 20 }, () => client.withLock("counter", increment)));
  assert.equal(count, 20);
});

test("maxWaits limits waiting, but not taking free locks", async (t) => {
  const client = server.client(t, { maxWaits: 2 });
  const grants = await Promise.all(Array.from({ length: 100 }, (_, i) => client.acquire(`many/${i}`)));
  const waits = [client.withLock("many/0", () => 1), client.withLock("many/0", () => 2)];
  await server.untilWaiters("many/0", 2);
  await assert.rejects(client.acquire("many/0"), { code: "limit", message: /maxWaits/ });
  await Promise.all(grants.map((grant) => grant.release()));
  assert.deepEqual(await Promise.all(waits), [1, 2]);
});

serverTest("oncePerMs runs once per period, and again after a failure with retryFailed", async (t) => {
  const client = server.client(t);
  const options = { oncePerMs: 3_600_000, retryFailed: true };
  const failure = new Error("the callback's own error");
  await assert.rejects(client.withLock("once", options, () => Promise.reject(failure)), failure);
  assert.equal(await client.withLock("once", options, () => true), true);
  await assert.rejects(client.acquire("once", { oncePerMs: 3_600_000 }), (error) => error.code === "closed" && error.opensInMs > 0);
});

for (const where of onServer ? ["a server", "the test double"] : ["the engine"]) {
  const connect = (t) => {
    const service = new TestService();
    return where !== "the test double" ? [server.client(t), server.client(t)] : [service.client(), service.client()];
  };

  // It did not wait by default, so queued dates were skipped and looked done.
  test(`runOnceFor waits for other keys on ${where}`, async (t) => {
    const [client, other] = connect(t);
    const [days, done] = [["tuesday", "wednesday", "thursday"], []];
    let calls;
    let settled = false;
    await other.runOnceFor("dates", "monday", async () => {
      assert.equal(await client.runOnceFor("dates", "monday", { skipRunning: true }, assert.fail), false);
      calls = Promise.all(days.map((day) => client.runOnceFor("dates", day, () => done.push(day)))).finally(() => (settled = true));
      await until("three waiters", async () => settled || (await other.inspect("dates")).waiters === 3);
    });
    assert.deepEqual([await calls, done], [[true, true, true], days]);
  });

  test(`runOnceFor with retryFailed learns the state of its key behind a holder on ${where}`, async (t) => {
    const [client, other] = connect(t);
    const retry = (key) => client.runOnceFor("limited", key, { waitMs: 0, retryFailed: true }, assert.fail);
    await assert.rejects(other.runOnceFor("limited", "failed", () => Promise.reject(new RangeError())), RangeError);
    await other.runOnceFor("limited", "running", async () => {
      assert.equal(await retry("running"), false);
      await assert.rejects(retry("failed"), ({ code, run }) => code === "busy" && run.outcome === "failed");
      await assert.rejects(retry("new"), { code: "busy", run: undefined });
    });
  });
}

test("runOnceFor warns of a long wait for its own key", async (t) => {
  const [holder, waiter] = [server.client(t, { label: "first host" }), server.client(t)];
  const warn = t.mock.method(process, "emitWarning", () => {});
  const warnings = () => warn.mock.calls.filter((call) => /"monday".*"first host".*waitMs: 0/.test(call.arguments[0])).length;
  let ran;
  await holder.runOnceFor("slow job", "monday", async () => {
    ran = waiter.runOnceFor("slow job", "monday", { retryFailed: true }, assert.fail);
    await until("the warning", () => warnings() > 0);
  });
  assert.deepEqual([await ran, warnings()], [false, 1]);
});

test("runOnceFor fails inside a command that runs the same key", () => {
  const code = `new (require("holdfast-client").Client)(${JSON.stringify(server.options)}).runOnceFor("wrapped", "monday", () => {})`;
  const args = ["run", "wrapped", "--ttl=5m", "--once-for=monday", ...server.flags, "--", process.execPath, "-e", code];
  const { status, stderr } = spawnSync(binary, args, { cwd: packageDir, env: {}, encoding: "utf8" });
  assert.match(stderr, /HeldByYouError.*not reentrant/);
  assert.equal(status, 1);
});

test("runOnceFor repeats a failed key only with retryFailed", async (t) => {
  const client = server.client(t);
  await assert.rejects(client.runOnceFor("keys", undefined, assert.fail), { code: "invalid" });
  await assert.rejects(client.runOnceFor("keys", "monday", async function* () {}), /generator/);
  await assert.rejects(client.runOnceFor("keys", "monday", () => Promise.reject(new RangeError())), RangeError);
  await assert.rejects(client.runOnceFor("keys", "monday", assert.fail), { code: "closed", message: /not done: retryFailed/ });
  await assert.rejects(client.runOnceFor("keys", "monday", { retryFailed: true, skipRunning: true }, assert.fail), { code: "invalid" });
  const nested = () => assert.rejects(client.withLock("keys", { onceFor: "monday", retryFailed: true }, assert.fail), { code: "held-by-you" });
  assert.equal(await client.runOnceFor("keys", "monday", { retryFailed: true }, nested), true);
});

serverTest("runOnceFor fails on a closed lock", async (t) => {
  const client = server.client(t);
  await client.withLock("keys", { oncePerMs: 3_600_000 }, () => {});
  await assert.rejects(client.runOnceFor("keys", "tuesday", assert.fail), { code: "closed", run: undefined });
});

test("a gate that fails to arm gives back the lock, and its key or period", async (t) => {
  const client = server.client(t);
  const failure = new Error("no gate");
  const arm = [{ arm: () => Promise.reject(failure) }];
  await assert.rejects(client.runOnceFor("refund", "monday", { arm }, assert.fail), failure);
  assert.equal(await client.runOnceFor("refund", "monday", () => {}), true);
  if (!onServer) return;
  await assert.rejects(client.withLock("refund", { oncePerMs: 3_600_000, arm }, assert.fail), failure);
  assert.equal(await client.withLock("refund", { oncePerMs: 3_600_000 }, () => true), true);
});

test("a loss is reported in every way, with the callback's error as its cause", async (t) => {
  const failure = new Error("interrupted");
  const work = async (grant) => {
    const reports = [once(grant.signal, "abort"), new Promise((resolve) => grant.onLost(resolve)), grant.waitLost()];
    await server.revoke("revoked");
    const [, error, lost] = await Promise.all(reports);
    assert.ok(lost && error instanceof LockLostError && error === grant.signal.reason);
    throw failure;
  };
  const client = server.client(t, { ttlMs: 15_000 });
  await assert.rejects(client.withLock("revoked", work), { code: "lock-lost", reason: "revoked", detail: "ann", cause: failure });
  await server.untilFree("revoked");
});

test("disposal throws if the session ended before the client heard of it", async (t) => {
  const grant = await server.client(t).acquire("expelled");
  await server.expel((await server.lock("expelled")).holders[0].sessionId);
  await assert.rejects(grant[Symbol.asyncDispose](), { code: "lock-lost", reason: "session-ended" });
});

test("a waiter whose session ends queues again", async (t) => {
  const grant = await server.client(t).acquire("requeue");
  const waiter = server.client(t).acquire("requeue");
  await server.untilWaiters("requeue", 1);
  await server.expel((await server.lock("requeue")).queue[0].sessionId);
  await server.untilWaiters("requeue", 1);
  await grant.release();
  await (await waiter).release();
});

test("close rejects waits, and the session ends with the last release", async (t) => {
  const client = server.client(t, { label: "closing" });
  const grant = await client.acquire("close");
  const rejected = assert.rejects(client.acquire("close"), { code: "invalid", message: /closed/ });
  await server.untilWaiters("close", 1);
  await client.close();
  await rejected;
  assert.equal((await server.sessions("closing")).length, 1);
  await assert.rejects(grant.release(), { reason: "closed" });
  await client.close({ graceMs: 0 }); // It waits for the end of the session.
  assert.deepEqual(await server.sessions("closing"), []);
  await assert.rejects(client.acquire("close"), { code: "invalid" });
});

test("an idle session ends, and the next call opens another", async (t) => {
  const client = server.client(t, { label: "idle", ttlMs: 12_000 });
  await client.withLock("idle", () => {});
  await until("the session to end", async () => (await server.sessions("idle")).length === 0);
  await client.withLock("idle", (grant) => grant.check());
});

serverTest("a wait that ends names a full quota", async (t) => {
  const full = await Server.start("--max-state-bytes", "100");
  const client = full.client(t);
  t.after(() => full.stop());
  await assert.rejects(client.withLock("large", { value: "x".repeat(300), waitMs: 2000 }, assert.fail), /max-state-bytes/);
});
