// The rules that the client adds to the engine's SQL. Each case has a database of its own, and runs directly and through PgBouncer.
import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PostgresGate } from "holdfast-client";
import pg from "pg";
import { Cluster, routes } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { patienceMs, runScript, until } from "../support/processes.mjs";
import { binary } from "../support/server.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());

/** For cases that wait for a keepalive. */
const ttlMs = 15_000;
const range = (length) => Array.from({ length }, (_, i) => i);
const rules = new Map();

/** Returns a relay to the engine, and the options of a client that uses it. */
async function observe(engine) {
  const forwarder = await startForwarder(engine.address);
  return [forwarder, { engine: engine.url({ address: forwarder.address }) }];
}

/** Takes the mutex of a lock, until the result is called. */
async function stickMutex(t, engine, lock) {
  const blocker = await engine.connect(t);
  await blocker.query("BEGIN");
  await blocker.query("SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex($1))", [lock]);
  return () => blocker.query("COMMIT");
}

rules.set("a lock takes two messages, and nothing outlasts a transaction behind a pooler", async (t, engine, route) => {
  const [forwarder, options] = await observe(engine);
  const client = engine.client(t, { ...options, ttlMs: 3_600_000 });
  await client.withLock("warm-up", () => {});
  for (const i of range(10)) await client.withLock(`pair/${i}`, () => {});
  const firstPair = forwarder.messages.findIndex((message) => message.includes("pair/0"));
  // A stall can make an attempt run out, and its repetition needs a login.
  if (forwarder.logins === 1) assert.equal(forwarder.messages.length - firstPair, 20);
  assert.deepEqual(forwarder.messages.filter((message) => !message.startsWith("Q")), []);
  assert.deepEqual(forwarder.queries(/\bBEGIN\b|\bSET (?!LOCAL|TRANSACTION)|set_config\([^()]*, false\)/), []);
  assert.equal(forwarder.queries(/holdfast_listen/).length > 0, route === "direct");
  assert.equal(forwarder.queries(/\bPREPARE\b/).length > 0, route === "direct");
});

rules.set("clients share a connection, and an idle process has none", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const grants = await Promise.all(range(20).map((i) => engine.client(t, { ...options, ttlMs }).acquire(`a/${i}`)));
  await until("one connection", () => forwarder.open.size === 1);
  await Promise.all(grants.map((grant) => grant.release()));
  await until("no connection", () => forwarder.open.size === 0);
  assert.deepEqual(await engine.sql("SELECT id FROM holdfast.holdfast_session WHERE ended IS NULL"), []);
  await engine.client(t, { ...options, ttlMs }).inspect("a");
  await until("no connection after a read", () => forwarder.open.size === 0);
});

// With strict priority, another keepalive was due after each batch.
rules.set("the keepalives of many clients leave turns for calls", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const grants = [];
  for (const i of range(50)) grants.push(engine.client(t, { ...options, ttlMs }).acquire(`held/${i}`), await sleep(ttlMs / 6 / 50));
  await Promise.all(grants);
  forwarder.delayMs = 400;
  await engine.client(t, { ...options, ttlMs }).withLock("a", { signal: AbortSignal.timeout(patienceMs) }, () => {});
  forwarder.delayMs = 0;
});

rules.set("a failing call of a list fails alone", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  await engine.sql("ALTER TABLE holdfast.holdfast_request ADD CONSTRAINT allowed CHECK (lock <> 'bad')");
  const client = engine.client(t, options);
  await client.acquire("anchor");
  // While the worker awaits an answer, these gather.
  forwarder.delayMs = 300;
  const busy = client.inspect("anchor");
  await until("the read", () => forwarder.queries(/holdfast_read_lock/).length > 0);
  const results = await Promise.allSettled(["\u{1F600}", "bad", "\uFF5E"].map((name) => client.acquire(name)));
  forwarder.delayMs = 0;
  await busy;
  assert.deepEqual(results.map(({ reason }) => reason?.code), [undefined, "invalid", undefined]);
  assert.ok(forwarder.queries(/\u{1F600}.*"bad".*\uFF5E/su).length > 0);
});

rules.set("a stuck mutex costs no lease, and its acquires keep their order", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const unstick = await stickMutex(t, engine, "stuck");
  const [client, order] = [engine.client(t, { ...options, ttlMs }), []];
  const bystander = await client.acquire("bystander");
  const waiters = range(5).map((i) => client.withLock("stuck", () => order.push(i)));
  const logins = forwarder.logins;
  await until("four attempts", () => forwarder.queries(/"stuck"/).length >= 4);
  const keepalives = forwarder.queries(/_keepalive/).length;
  await until("two keepalives", () => forwarder.queries(/_keepalive/).length >= keepalives + 2);
  await unstick();
  await Promise.all(waiters);
  assert.deepEqual(order, range(5));
  bystander.check();
  assert.ok(forwarder.logins - logins < 3, "the attempts ran out, in place of their waits for the mutex");
});

rules.set("a finite wait queues behind another limit", async (t, engine) => {
  const holder = await engine.client(t).acquire("a", { limit: 3 });
  const waiter = engine.client(t).withLock("a", { limit: 5, waitMs: 600_000 }, () => "ran");
  await engine.untilWaiters("a", 1);
  await holder.release();
  assert.equal(await waiter, "ran");
});

rules.set("the connection's name tells it from an unfenced writer", async (t, engine) => {
  await engine.client(t, { engine: engine.url({ query: "application_name=shop" }) }).acquire("a");
  assert.ok((await engine.backends("application_name")).includes("holdfast engine shop"));
});

rules.set("tokens are exact, names stay text, and the gate accepts both", async (t, engine) => {
  await engine.sql(`ALTER DATABASE ${engine.database} SET standard_conforming_strings = off`);
  const pool = new pg.Pool({ connectionString: engine.direct });
  t.after(() => pool.end());
  const gate = new PostgresGate(pool, { idleTimeoutMs: patienceMs });
  const client = engine.client(t, { label: "12345678901234567890 \\'\"" });
  for (const name of ["$& $1 $` $'", "it's a\\b\\'; --", "a/b!()*~%41", "grün \u{1F600}", '":12345678901234567890', "a.x0.b"]) {
    const work = async (grant) => {
      const [number] = await engine.sql("SELECT number::text FROM holdfast.holdfast_holders WHERE lock = $1", name);
      assert.equal(String(grant.tokenNumber), number);
      assert.ok(grant.tokenNumber > 2n ** 53n);
      assert.equal((await client.inspect(name)).holders[0].token, grant.token);
      await gate.transaction(grant, (tx) => tx.query("SELECT 1"));
    };
    assert.equal(await client.runOnceFor(name, name, { arm: [gate] }, work), true);
    assert.deepEqual(await engine.sql("SELECT outcome FROM holdfast.holdfast_runs WHERE lock = $1 AND key = $1", name), ["succeeded"]);
  }
});

// No double has an odd value above 2^53, so a rounded number would name another grant, or none.
rules.set("no number passes through a double", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const client = engine.client(t, options);
  await client.withLock("warm-up", () => {});
  await engine.sql("SELECT setval('holdfast.holdfast_token', 900000000000000000)");
  const numbers = [];
  const check = async ({ lock, tokenNumber }) => {
    assert.ok(tokenNumber > (numbers.at(-1) ?? 900000000000000000n));
    assert.equal(String(tokenNumber), (await engine.lock(lock)).holders[0].tokenNumber);
    assert.equal((await client.inspect(lock)).holders[0].tokenNumber, tokenNumber);
    numbers.push(tokenNumber);
  };
  await client.withLock("plain", check);
  await client.withLock("permit", { limit: 2 }, check);
  await client.runOnceFor("run", "monday", check);
  assert.deepEqual(await engine.runs("run"), [{ outcome: "succeeded" }]);
  const sent = new Set(forwarder.messages.join().match(/\b9\d{17}\b/g));
  assert.deepEqual([...sent].map(BigInt), numbers);
});

// check() applies the worker's reports at once, but its answers a microtask later.
rules.set("a grant that was revoked during a stall is not handed over", async (t, engine) => {
  const output = await runScript(`
    import { execFileSync } from "node:child_process";
    import { block, blockUntil } from "./test/support/processes.mjs";
    const cli = (...args) => execFileSync(${JSON.stringify(binary)}, [...args, ...${JSON.stringify(engine.flags)}], { stdio: "pipe", encoding: "utf8" });
    const client = new Client(${JSON.stringify({ ...engine.options, ttlMs })});
    const anchor = await client.acquire("anchor");
    const pending = client.acquire("a");
    // This sends the request. A whole turn of the event loop could also deliver its answer.
    await new Promise((resolve) => process.nextTick(resolve));
    let revoked;
    blockUntil("the grant", () => (revoked = /--token (\\d+)/.exec(cli("lock", "get", "a"))?.[1]));
    cli("lock", "revoke", "a", "--token", revoked);
    block(${ttlMs / 2});
    anchor.check();
    console.log((await pending).tokenNumber > BigInt(revoked));`);
  assert.equal(output, "true\n");
});

rules.set("many waiting keys poll little, and still learn that a key is used", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const [other, client] = [engine.client(t), engine.client(t, options)];
  const grant = await other.acquire("a");
  const winner = other.runOnceFor("a", "key 49", async () => assert.equal(await jobs.pop(), false));
  await engine.untilWaiters("a", 1);
  const start = performance.now();
  const jobs = range(50).map((i) => client.runOnceFor("a", `key ${i}`, { skipRunning: true }, () => {}));
  const asks = (i) => forwarder.queries(new RegExp(`"key ${i}"`)).length;
  await engine.untilWaiters("a", 51);
  const earlier = asks(0);
  await until("five polls of the first waiter", () => asks(0) >= earlier + 5);
  // Each asks twice when it arrives, and once more after a lost connection.
  assert.ok(asks(49) <= 1 + forwarder.logins + (performance.now() - start) / 5000, `${asks(49)} polls`);
  await grant.release();
  assert.equal(await winner, true);
  assert.ok((await Promise.all(jobs)).every(Boolean));
});

rules.set("the callers of a running key wait outside the queue, and share one read a second", async (t, engine) => {
  const [forwarder, options] = await observe(engine);
  const client = engine.client(t, options);
  const reads = () => forwarder.queries(/"await_outcome":true/).flatMap((query) => query.match(/"await_outcome":true/g)).length;
  let calls;
  await engine.client(t).runOnceFor("a", "monday", async () => {
    const start = performance.now();
    calls = range(5).map(() => client.runOnceFor("a", "monday", { waitMs: 600_000 }, assert.fail));
    await until("three polls", () => reads() >= 5 + 3);
    // Each asks when it arrives, and again after a lost connection.
    assert.ok(reads() <= 5 * forwarder.logins + (performance.now() - start) / 1000, `${reads()} reads`);
    assert.equal((await engine.lock("a")).waiters, 0);
  });
  assert.deepEqual(await Promise.all(calls), range(5).map(() => false));
});

test("a burst sends its settings and the installer to the worker once", async () => {
  const engine = await cluster.emptyEngine();
  const output = await runScript(`
    import { mock } from "node:test";
    const post = mock.method(MessagePort.prototype, "postMessage");
    const count = (text) => post.mock.calls.filter((call) => JSON.stringify(call.arguments).includes(text)).length;
    const client = new Client({ engine: "${engine.url({ query: "application_name=marker" })}", ttlMs: 120_000 });
    await Promise.all(Array.from({ length: 100 }, (_, i) => client.runOnceFor("order/" + i, "paid", () => {})));
    console.log(count("engine marker"), count("DO $install$"));`);
  // A stall can make the worker forget an idle target, or an attempt run out.
  assert.match(output, /^[1-3] [1-3]\n$/);
});

describe("the client's rules", { concurrency: 8 }, () => {
  for (const [name, check] of rules) {
    for (const route of routes) test(`${name}: ${route}`, async (t) => check(t, await cluster.engine(route), route));
  }
});
