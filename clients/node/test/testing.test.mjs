import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { BusyError, Client, LockLostError } from "holdfast-client";
import { TestService } from "holdfast-client/testing";
import { importSource } from "./support/shared-cases.mjs";

test("its clients are real ones, which contend and ignore the environment", async (t) => {
  process.env.HOLDFAST_CA = "/no/such/file";
  t.after(() => delete process.env.HOLDFAST_CA);
  const service = new TestService();
  const [first, second] = [service.client({ label: "first" }), service.client()];
  assert.ok(first instanceof Client);
  const grant = await first.acquire("it's grün", { value: "here" });
  assert.match(grant.token, /^1@[0-9a-f]{32}\.[0-9a-f]{16}\.x0\.it%27s%20gr%C3%BCn$/);
  for (const waitMs of [0, 5]) {
    await assert.rejects(second.acquire(grant.lock, { waitMs }), (error) => error instanceof BusyError && error.holder.label === "first");
  }
  const next = second.withLock(grant.lock, (held) => held.tokenNumber);
  const { value, waiters } = await second.inspect(grant.lock);
  assert.deepEqual([value, waiters, grant.contended], ["here", 1, true]);
  await first.close({ graceMs: 0 });
  assert.equal(await next, 2n);
  assert.ok(await new TestService().client().tryAcquire(grant.lock));
});

test("a lost lock is known at once", async () => {
  const service = new TestService();
  const work = (grant) => {
    const { signal } = grant;
    service.lose("import");
    assert.ok(signal.aborted);
  };
  await assert.rejects(service.client().withLock("import", work), (error) => error instanceof LockLostError && error.reason === "revoked");
  assert.throws(() => service.lose("import"), { code: "invalid", message: /not held/ });
});

test("waits, periods, keys, delays and maximum holds follow fake timers, and leases do not", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const service = new TestService();
  const client = service.client();
  const hourMs = 3_600_000;
  const [held, limited] = [await client.acquire("held"), await client.acquire("limited", { maxHoldMs: hourMs })];
  service.lose(await client.acquire("delayed", { lockDelayMs: hourMs }));
  const wait = assert.rejects(client.acquire("held", { waitMs: hourMs }), { code: "busy" });
  const attempt = async () => [
    await client.withLock("period", { oncePerMs: hourMs, waitMs: 0 }, () => true).catch(() => false),
    await client.withLock("key", { onceFor: "monday", rememberMs: hourMs }, () => true).catch(() => false),
    (await client.tryAcquire("delayed")) !== null,
  ];
  assert.deepEqual(await attempt(), [true, true, false]);
  assert.deepEqual(await attempt(), [false, false, false]);
  t.mock.timers.tick(hourMs);
  await wait;
  assert.deepEqual(await attempt(), [true, true, true]);
  assert.throws(() => limited.check(), { reason: "max-hold" });
  await held.release();
});

// A yearly key that was asked for daily used to run again every 45 days.
test("a refused request renews its key, only with the default remember", async (t) => {
  t.mock.timers.enable({ apis: ["Date"] });
  const dayMs = 86_400_000;
  const daily = Array.from({ length: 100 }, (_, day) => day + 1);
  for (const [first, later, askedOn, ranOn] of [
    [undefined, undefined, daily, []],
    [45 * dayMs, undefined, daily, []],
    [undefined, undefined, [22.5, 67], []],
    [undefined, undefined, [22, 45], [45]],
    [undefined, undefined, [30, 31, 75], [75]],
    [44 * dayMs, undefined, [30, 44], [44]],
    [undefined, 46 * dayMs, [30, 45], [45]],
  ]) {
    const client = new TestService().client({ ttlMs: 86_400_000 });
    const ask = async (rememberMs) => client.runOnceFor("report", "2027", { rememberMs }, () => {});
    const start = Date.now();
    assert.equal(await ask(first), true);
    const ran = [];
    for (const day of askedOn) {
      t.mock.timers.setTime(start + day * dayMs);
      if (await ask(later)) ran.push(day);
    }
    assert.deepEqual(ran, ranOn, `remember ${first} and ${later}, asked on ${askedOn}`);
    await client.close();
  }
});

// Each look at the lease listed the contended locks among all that the session held.
test("a look at the lease reads none of the session's locks", async () => {
  const { MemoryService } = await importSource("testing/memory-service.ts");
  const { MemoryTransport } = await importSource("testing/memory-transport.ts");
  const service = new MemoryService();
  const reports = [];
  const link = new MemoryTransport(service, { timing: {} }).attach({ id: "1" }, { connected() {}, apply: (report) => reports.push(report) });
  for (const [lane, lock] of ["a", "b", "a"].entries()) {
    link.send({ method: "Acquire", body: { lock, waitForever: true, request: { lane } }, answered() {} });
  }
  const lookUp = mock.method(service, "lock");
  link.poll();
  assert.equal(lookUp.mock.callCount(), 0);
  assert.deepEqual(["1", "2"].map((grant) => reports[0].contended.has(grant)), [true, false]);
});
