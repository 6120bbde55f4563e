// A run-once call with a schedule, beside the command. Keys that users made skipped a run each autumn.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { BusyError, HeldByYouError, LockLostError, Schedule } from "holdfast-client";
import { TestService } from "holdfast-client/testing";
import { onServer, serverTest, startBackend } from "./support/backend.mjs";
import { packageDir, run, until } from "./support/processes.mjs";
import { Server, binary } from "./support/server.mjs";
import { importSource } from "./support/shared-cases.mjs";
import { warning } from "./support/warnings.mjs";

const server = await startBackend();
after(() => server.stop());

const testdata = join(packageDir, "../conformance/testdata");
const zone = "Asia/Tokyo";
// No test meets a second occurrence of these.
const yearly = new Schedule("7 0 1 1 *", zone);
const edited = new Schedule("8 0 1 1 *", zone);
/** A host whose tzdata puts Tokyo an hour behind. */
const otherRules = { ZONEINFO: join(testdata, "other-rules") };

const succeed = () => {};
const withoutTtl = (t) => server.client(t, { ttlMs: undefined });
const job = (name) => server.cli("job", "list", name, "-o", "json");

async function lineWorks(name, env = {}, wait = "--no-wait") {
  const args = ["run", name, wait, ...server.flags, "--schedule", yearly.cron, "--time-zone", zone, "--", "echo", "working"];
  return (await run(binary, args, { env: { ...process.env, ...env } })).includes("working");
}

test("a program and the command exclude each other, and the program declares its job", async (t) => {
  const client = withoutTtl(t);
  assert.equal(await client.runOnceFor("first", yearly, succeed), true);
  assert.ok(job("first").includes(yearly.cron) && job("first").includes('"declared":true'));
  assert.equal(await lineWorks("first"), false);
  assert.equal(await lineWorks("second"), true);
  assert.equal(await client.runOnceFor("second", yearly, succeed), false);
});

test("an edit replaces only a run's declaration", async (t) => {
  const client = withoutTtl(t);
  await client.runOnceFor("edited", yearly, succeed);
  await assert.rejects(client.runOnceFor("edited", new Schedule("*/10 * * * *", zone), () => Promise.reject(new Error("failed"))), /failed/);
  assert.ok(job("edited").includes("*/10 * * * *") && job("edited").includes('"overdue":false'), job("edited"));

  server.cli("job", "set", "edited", "--schedule=9 0 1 1 *", "--time-zone", zone, "--grace=auto");
  assert.equal(await client.runOnceFor("edited", edited, succeed), true);
  assert.ok(job("edited").includes("9 0 1 1 *"));
});

if (!onServer) {
  test("an edit does not hide that a job is overdue", async (t) => {
    const client = withoutTtl(t);
    for (const [cron, restarts] of [["@daily", false], [yearly.cron, true]]) {
      await client.runOnceFor(cron, new Schedule(cron, zone), succeed);
      await server.sql("UPDATE holdfast.holdfast_schedule SET last_success = now() - interval '3 days', restarted = NULL WHERE lock = $1", cron);
      await client.runOnceFor(cron, edited, succeed);
      const rows = await server.sql("SELECT FROM holdfast.holdfast_schedule WHERE (lock, cron, restarted IS NOT NULL) = ($1, $2, $3)", cron, edited.cron, restarts);
      assert.equal(rows.length, 1, cron);
    }
  });
}

test("a host with other rules has run the occurrence", async (t) => {
  assert.equal(await lineWorks("twin", otherRules), true);
  assert.equal(await withoutTtl(t).runOnceFor("twin", yearly, succeed), false);
});

test("that host runs it while the call is queued", async (t) => {
  const blocker = await server.client(t).acquire("queued");
  const line = lineWorks("queued", otherRules, "--wait=5m");
  await server.untilWaiters("queued", 1);
  const arm = [{ arm: () => assert.fail("a gate was armed before the look at the other runs") }];
  const program = withoutTtl(t).runOnceFor("queued", yearly, { arm }, succeed);
  await server.untilWaiters("queued", 2);
  await blocker.release();
  assert.deepEqual(await Promise.all([line, program]), [true, false]);
});

test("an occurrence behind other work counts as failed", async (t) => {
  const other = await server.client(t).acquire("behind");
  const client = withoutTtl(t);
  await assert.rejects(client.runOnceFor("behind", yearly, { waitMs: 1000 }, succeed), BusyError);
  assert.ok(job("behind").includes('"failed_key_count":1'), job("behind"));
  await other.release();
  assert.equal(await client.runOnceFor("behind", yearly, succeed), true);
  assert.ok(job("behind").includes('"failed_key_count":0'), job("behind"));
});

test("only the scheduled call has another TTL", async (t) => {
  const client = withoutTtl(t);
  await client.runOnceFor("ttl", yearly, async (grant) => {
    assert.ok(grant.remainingMs() > 150_000);
    await assert.rejects(client.runOnceFor("ttl", yearly, succeed), HeldByYouError);
    await client.withLock("ttl/other", (other) => assert.ok(other.remainingMs() <= 15_000 && other.occurrence === undefined));
  });
  assert.ok(await server.client(t, { ttlMs: 100_000 }).runOnceFor("given", yearly, (grant) => assert.ok(grant.remainingMs() <= 100_000)));
});

// A holder learns of a revoke from its renewals.
test("a long lease is renewed as often as the client's own", async () => {
  const { resolveSettings, withTtl } = await importSource("config/settings.ts");
  const own = resolveSettings({});
  assert.equal(withTtl(own, 300_000).timing.intervalMs, own.timing.intervalMs);
});

test("close waits for a scheduled job, and ends its session", async (t) => {
  const client = server.client(t, { ttlMs: undefined, label: "closing" });
  let finish;
  const result = client.runOnceFor("closing", yearly, () => new Promise((resolve) => (finish = resolve)));
  await until("the work to start", () => finish);
  const closed = client.close({ graceMs: 600_000 });
  finish();
  await closed;
  assert.equal(await result, true);
  assert.deepEqual(await server.sessions("closing"), []);
});

serverTest("the lock right and a short TTL quota are enough", async (t) => {
  const own = await Server.start();
  t.after(() => own.stop());
  own.cli("auth", "apply", join(testdata, "ttl-quota.yaml"));
  const client = own.client(t, { ttlMs: undefined, authToken: "cron-0123456789abcdef" });
  const warned = warning(/has replaced that declaration/);
  assert.ok((await client.runOnceFor("job", yearly, succeed)) && (await client.runOnceFor("job", edited, succeed)));
  await warned;

  // An outage at the tick hid the quota, and every replica's session was refused.
  own.child.kill("SIGSTOP");
  const ran = client.runOnceFor("outage", yearly, succeed);
  await sleep(5500); // The call gives up its look after 5 s.
  own.child.kill("SIGCONT");
  assert.equal(await ran, true);
  await client.close();
});

serverTest("a start that does not fit is logged", async (t) => {
  const emitWarning = t.mock.method(process, "emitWarning", () => {});
  let now;
  t.mock.method(Date, "now", () => Date.parse(now));
  for (now of ["2024-01-01T14:59:54Z", "2024-01-01T14:59:55Z", "2024-01-01T15:00:59Z"]) {
    await new TestService().client().runOnceFor("job", new Schedule("@daily", zone), succeed);
  }
  const named = emitWarning.mock.calls.map(({ arguments: [text] }) => /earlier occurrence (\S+):/.exec(text)?.[1]);
  assert.deepEqual(named, ["2023-12-31T15:00:00Z"]);
});

serverTest("the test double runs each occurrence once", async (t) => {
  const service = new TestService();
  const daily = new Schedule("@daily", zone);
  const ran = [];
  let now;
  t.mock.method(Date, "now", () => Date.parse(now));
  for (now of ["2024-01-01T14:59:57Z", "2024-01-02T03:00:00Z", "2024-01-02T15:00:00Z"]) {
    const replica = () => service.client().runOnceFor("job", daily, { skipRunning: true }, ({ occurrence }) => ran.push(occurrence.toISOString()));
    await Promise.all([replica(), replica()]);
  }
  assert.deepEqual(ran, ["2024-01-01T15:00:00.000Z", "2024-01-02T15:00:00.000Z"]);
  await assert.rejects(service.client().runOnceFor("lost", daily, () => service.lose("lost")), LockLostError);
});

serverTest("the wait ends at the next occurrence", async (t) => {
  const service = new TestService();
  const blocker = await service.client().acquire("job");
  t.mock.method(Date, "now", () => Date.parse("2024-01-01T00:00:54.900Z"));
  await assert.rejects(service.client().runOnceFor("job", new Schedule("* * * * *", zone), succeed), BusyError);
  await blocker.release();
});

/** Returns two schedules that have both just been due. */
function dueNow() {
  const at = new Date();
  return ["*", at.getUTCHours()].map((hour) => new Schedule(`${at.getUTCMinutes()} ${hour} * * *`, "UTC"));
}

test("a second schedule of one name is not skipped in silence", async (t) => {
  const client = withoutTtl(t);
  const [hourly, daily] = dueNow();
  assert.equal(await client.runOnceFor("two", hourly, succeed), true);
  assert.equal(await client.runOnceFor("two", hourly, succeed), false);
  assert.match(job("two"), /"failed_key_count":0/);
  await assert.rejects(client.runOnceFor("two", daily, succeed), { name: "ClosedError", message: /name of its own/ });
  assert.match(job("two"), /"failed_key_count":1/);
});

test("skipRunning reports a second schedule", async (t) => {
  const [hourly, daily] = dueNow();
  await withoutTtl(t).runOnceFor("at-once", hourly, async () => {
    assert.equal(await withoutTtl(t).runOnceFor("at-once", daily, { skipRunning: true }, succeed), false);
  });
  assert.match(job("at-once"), /\(skipped\)/);
});
