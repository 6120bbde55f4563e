// A brief disturbance costs no work. Calls used to give up before their wait, and to keep the lock while they could not arm.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { HttpGate, PostgresGate, RefusedError, postgresInstallSql } from "holdfast-client";
import pg from "pg";
import { onServer, serverTest, startBackend } from "./support/backend.mjs";
import { startHttpGate } from "./support/http-gate.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { exclusiveAddress, inFullTier, temporaryDirectory, until } from "./support/processes.mjs";
import { startProxy } from "./support/proxy.mjs";
import { startRoute } from "./support/route.mjs";
import { Server } from "./support/server.mjs";
import { warning } from "./support/warnings.mjs";

process.setMaxListeners(0); // Most tests wait for a warning at the same time.
const [server, postgres] = await Promise.all([startBackend(), startPostgres("max_connections=200")]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await postgres.pool.query(postgresInstallSql());

const waitMs = 600_000;
const healthyGate = new PostgresGate(postgres.pool);
const fullPool = { code: "unavailable", message: /connections of the pool are in use: take the lock before/ };
const cannotArm = (lock) => warning(new RegExp(`"${lock}" (cannot be armed|continues after an error)`));

/** Each makes a call that arms `gate` with `lock`. */
const calls = {
  lock: (client, lock, gate, work) => client.withLock(lock, { waitMs, arm: [gate] }, work),
  set: (client, lock, gate, work) => client.withLocks([`${lock}/other`, { name: lock, arm: [gate] }], { waitMs }, work),
  election: (client, lock, gate, work) => client.lead(lock, { arm: [gate] }, work),
  job: (client, lock, gate, work) => client.runOnceFor(lock, "monday", { waitMs, arm: [gate] }, work),
  ...(onServer && { "once-per": (client, lock, gate, work) => client.withLock(lock, { oncePerMs: 3_600_000, waitMs, arm: [gate] }, work).catch(skipIfClosed) }),
};

function skipIfClosed(error) {
  if (error.code !== "closed") throw error;
  return false;
}

/** On a stalled machine, the service may not confirm in time that the lock is busy. */
function falseIfBusy(error) {
  assert.match(error.code, /^(busy|unavailable)$/);
  return false;
}

function openPool(t, options = {}) {
  const pool = new pg.Pool({ connectionString: postgres.url, max: 1, ...options });
  t.after(() => pool.end());
  return pool;
}

async function routedDatabase(t, fault) {
  const route = await startRoute(t, postgres.server.address);
  await route[fault]();
  const gate = new PostgresGate(openPool(t, { connectionString: `postgres://postgres@${route.address}/postgres` }));
  return { gate, healthy: healthyGate, repair: route.restore };
}

async function routedProxy(t, lock, fault) {
  const { url } = await startHttpGate(t, lock, (_, response) => response.end());
  const route = await startRoute(t, new URL(url).host);
  await route[fault]();
  return { gate: new HttpGate(`http://${route.address}`), healthy: new HttpGate(url), repair: route.restore };
}

/** Each returns one host's broken gate, another host's healthy one, and the repair. */
const faults = {
  "no route to the proxy": (t, lock) => routedProxy(t, lock, "refuse"),
  "a database that is down": (t) => routedDatabase(t, "close"),
  async "a stuck pool"(t) {
    const pool = openPool(t);
    const taken = await pool.connect();
    return { gate: new PostgresGate(pool), healthy: healthyGate, repair: () => taken.release() };
  },
};

/** The healthy host does its work during the fault. The broken one does its own afterwards, unless that was the same job. */
async function runBesideHealthyHost(t, kind, lock, { gate, healthy, repair }, options) {
  const runs = [];
  const said = cannotArm(lock);
  const broken = calls[kind](server.client(t, options), lock, gate, () => void runs.push("broken"));
  await Promise.race([said, broken]);
  const client = server.client(t);
  // Any grant closes a once-per lock, so an attempt of the other host can cause a skip.
  await until("the healthy host's turn", async () => (await calls[kind](client, lock, healthy, () => void runs.push("healthy"))) !== false || kind !== "once-per");
  await repair();
  await broken;
  assert.deepEqual(runs, kind === "job" || kind === "once-per" ? ["healthy"] : ["healthy", "broken"]);
}

function testBrokenHosts() {
  for (const kind of Object.keys(calls)) {
    for (const [fault, prepare] of Object.entries(faults)) {
      const lock = `${kind} with ${fault}`;
      test(`${lock} lets a healthy host work`, async (t) => runBesideHealthyHost(t, kind, lock, await prepare(t, lock)));
    }
  }

  test("a wait that ends behind another holder reports the gate's error, and no skip", async (t) => {
    const absent = await exclusiveAddress();
    const arm = () => [new HttpGate(`http://${absent}`)];
    const waiters = {
      "behind/try": (lock) => server.client(t).tryAcquire(lock, { waitMs: 3000, arm: arm() }),
      "behind/job": (lock) => server.client(t).runOnceFor(lock, "monday", { waitMs: 3000, arm: arm() }, assert.fail),
    };
    const check = async ([lock, call]) => {
      const said = cannotArm(lock);
      const failed = assert.rejects(call(lock), { code: "unavailable" });
      await Promise.race([said, failed]);
      await server.client(t).withLock(lock, () => failed);
    };
    await Promise.all(Object.entries(waiters).map(check));
  });

  test("a signal and the closing of the client each end the retries", async (t) => {
    const [client, controller, absent] = [server.client(t), new AbortController(), await exclusiveAddress()];
    const said = ["aborted", "closing"].map(cannotArm);
    const acquire = (lock, signal) => client.acquire(lock, { waitMs, signal, arm: [new HttpGate(`http://${absent}`)] });
    const aborted = assert.rejects(acquire("aborted", controller.signal), { name: "AbortError" });
    const closed = assert.rejects(acquire("closing"), { code: /^(invalid|lock-lost)$/, message: /client (is|was) closed/ });
    await Promise.all(said);
    controller.abort();
    await aborted;
    await Promise.all([client.close(), closed]);
    await server.untilFree("aborted", "closing");
  });
}

function testLoneCallers() {
  const all = { ...calls, "lock without a wait": (client, lock, gate, work) => client.withLock(lock, { arm: [gate] }, work) };
  for (const [kind, call] of Object.entries(all)) {
    test(`a lone ${kind} outlasts a restart of the proxy`, async (t) => {
      const lock = `lone ${kind}`;
      const proxy = await startHttpGate(t, lock, (_, response) => response.end(), "--listen", await exclusiveAddress(), "--upstream-max-request", "1s");
      const [gate, work] = [new HttpGate(proxy.url), t.mock.fn()];
      await server.client(t).withLock(lock, { arm: [gate] }, (grant) => gate.fetch(grant, "/", { method: "POST" }));
      await proxy.kill();
      const said = cannotArm(lock);
      const result = call(server.client(t), lock, gate, work);
      await Promise.race([said, result]);
      await proxy.restart();
      await result;
      assert.equal(work.mock.callCount(), 1);
    });
  }
}

function testKeptLocks() {
  test("a wait outlasts an older transaction that the gate may not end", async (t) => {
    await postgres.pool.query("CREATE ROLE modest LOGIN IN ROLE pg_read_all_data, pg_write_all_data");
    const gate = new PostgresGate(openPool(t, { connectionString: `postgres://modest@${postgres.server.address}/postgres` }));
    const client = server.client(t);
    const older = await client.withLock("older", { arm: [healthyGate] }, (grant) => grant.token);
    let acquired, holder;
    const overstay = async () => {
      const said = cannotArm("older");
      acquired = client.acquire("older", { waitMs, arm: [gate] });
      assert.match(await Promise.race([said, acquired]), /may not end it/);
      [holder] = (await server.lock("older")).holders;
    };
    await healthyGate.transaction(older, overstay).catch((error) => assert.equal(error.kind, "stale", error));
    assert.equal((await acquired).token, holder.token);
  });

  test("a wait outlasts a database that is read-only", async (t) => {
    const pool = openPool(t, { options: "-c default_transaction_read_only=on", idleTimeoutMillis: 0 });
    const [client, gate] = [server.client(t), new PostgresGate(pool)];
    await assert.rejects(client.withLock("read-only", { arm: [gate] }, assert.fail), /read-only transaction/);
    const said = cannotArm("read-only");
    const waiting = calls.lock(client, "read-only", gate, () => "done");
    await Promise.race([said, waiting]);
    await pool.query("SET default_transaction_read_only = off");
    assert.equal(await waiting, "done");
  });

  test("any gate that is undrained is retried with the lock held, but only under a wait", async (t) => {
    const tokens = [];
    const arm = [{ arm: async ({ token }) => tokens.push(token) < 5 && Promise.reject(new RefusedError("undrained", "an older write")) }];
    const client = server.client(t);
    for (const options of [{}, { waitMs: 0 }]) await assert.rejects(client.acquire("undrained", { ...options, arm }), { kind: "undrained" });
    const { token } = await client.acquire("undrained", { waitMs, arm });
    assert.deepEqual(tokens.slice(2), [token, token, token]);
  });
}

// The service calls a key running while its holder arms, so the other replicas skipped it in silence.
function testUnarmedKeys() {
  /** Holds a key unarmed, until the result is called. */
  async function holdUnarmed(t, lock, key) {
    let fail;
    const arm = [{ arm: () => new Promise((_, reject) => (fail = reject)) }];
    const failed = assert.rejects(server.client(t).runOnceFor(lock, key, { arm }, assert.fail), /no gate/);
    await until("the attempt to arm", () => fail);
    return () => Promise.all([fail(new Error("no gate")), failed]);
  }

  test("a job with a short wait still gets a key that another host gives back", async (t) => {
    const client = server.client(t);
    let keys = 0;
    // A stall of the machine can outlast the short wait for the other host.
    await until("the job to run", async () => {
      const key = `key ${++keys}`;
      const fail = await holdUnarmed(t, "given back", key);
      let ran;
      const job = client.runOnceFor("given back", key, { waitMs: 200 }, () => {}).catch(falseIfBusy).then((result) => (ran = result));
      await until("the job to queue", async () => ran !== undefined || (await server.lock("given back")).waiters > 0);
      await fail();
      return job;
    });
  });

  for (const retryFailed of [false, true]) {
    test(`a job that does not wait skips a key that is being armed, without a warning: retryFailed ${retryFailed}`, async (t) => {
      const name = `being armed ${retryFailed}`;
      const fail = await holdUnarmed(t, name, name);
      const warnings = [];
      const listen = ({ message }) => message.includes(name) && warnings.push(message);
      process.on("warning", listen);
      t.after(() => process.off("warning", listen));
      assert.equal(await server.client(t).runOnceFor(name, name, { waitMs: 0, retryFailed }, assert.fail), false);
      await sleep(0); // Warnings are emitted in the next tick.
      assert.deepEqual(warnings, []);
      await fail();
    });
  }

  for (const [index, options] of [{ waitMs: 200 }, { waitMs: 200, skipRunning: true }, { waitMs: 200, retryFailed: true }].entries()) {
    test(`a key that stays unarmed is not skipped: ${JSON.stringify(options)}`, async (t) => {
      const name = `unarmed ${index}`;
      const fail = await holdUnarmed(t, name, name);
      await assert.rejects(server.client(t).runOnceFor(name, name, options, assert.fail), { code: /^(busy|unavailable)$/ });
      await fail();
    });
  }
}

/** Has each of two requests hold a connection while it waits for the lock. It rejects like the first. */
async function waitWithAllConnections(t, lock, options) {
  const [pool, client] = [openPool(t, { max: 2 }), server.client(t)];
  const arm = [new PostgresGate(pool)];
  const connections = await Promise.all([pool.connect(), pool.connect()]);
  const [first] = await Promise.allSettled(connections.map(() => client.withLock(lock, { ...options, arm }, assert.fail)));
  for (const connection of connections) connection.release();
  throw first.reason;
}

function testPools() {
  test("a holder keeps the lock while its pool serves others", async (t) => {
    const [pool, client] = [openPool(t), server.client(t)];
    const gate = new PostgresGate(pool);
    const armed = t.mock.method(gate, "arm");
    await pool.query("SELECT 1"); // A slow login would look like a stuck pool.
    const others = Array.from({ length: 25 }, () => pool.connect().then((connection) => sleep(200).then(() => connection.release())));
    await Promise.all([client.withLock("serving", { waitMs, arm: [gate] }, () => {}), ...others]);
    assert.equal(armed.mock.callCount(), 1);
  });

  test("waiters that hold all connections are advised once, and end in an error that names the cause", async (t) => {
    const advice = [];
    const note = ({ message }) => message.includes('"all held"') && advice.push(message);
    process.on("warning", note);
    t.after(() => process.off("warning", note));
    await assert.rejects(waitWithAllConnections(t, "all held", { waitMs: 5000 }), fullPool);
    // After a stall, the first attempt may already have used up the wait.
    assert.ok(advice.length <= 1 && advice.every((message) => fullPool.message.test(message)), advice.join("\n"));
  });

  test("the pool's own timeout still ends a longer wait", async (t) => {
    const pool = openPool(t, { connectionTimeoutMillis: 4500 });
    const taken = await until("a connection", () => pool.connect().catch(() => {}));
    const acquired = server.client(t).acquire("pool timeout", { waitMs, arm: [new PostgresGate(pool)] });
    await assert.rejects(acquired, { code: "unavailable", message: /timeout exceeded when trying to connect/ }).finally(() => taken.release());
    await server.untilFree("pool timeout");
  });
}

/** These take a lease or more. */
function testLongDisturbances() {
  const lease = { ttlMs: 15_000 };
  const silences = { proxy: (t, lock) => routedProxy(t, lock, "drop"), database: (t) => routedDatabase(t, "drop") };
  for (const [name, prepare] of Object.entries(silences)) {
    const lock = `a silent ${name}`;
    test(`${lock} lets a healthy host work`, async (t) => runBesideHealthyHost(t, "lock", lock, await prepare(t, lock), lease));
  }

  test("a pooled connection that has gone silent is replaced", async (t) => {
    const route = await startRoute(t, postgres.server.address);
    const pool = openPool(t, { connectionString: `postgres://postgres@${route.address}/postgres` });
    await pool.query("SELECT 1");
    route.forget();
    const said = cannotArm("forgotten");
    assert.equal(await calls.lock(server.client(t, lease), "forgotten", new PostgresGate(pool), () => "done"), "done");
    await said;
  });

  test("a long time in the queue starts the gate's minute again", async (t) => {
    const lock = "long queue";
    const { gate, repair } = await routedProxy(t, lock, "refuse");
    const said = cannotArm(lock);
    const patient = server.client(t).withLock(lock, { arm: [gate] }, () => "done");
    await said;
    const rival = server.client(t);
    await rival.withLock(lock, async () => {
      await until("the call to queue", async () => (await server.lock(lock)).waiters > 0);
      await sleep(61_000);
    });
    // The rival's next turn follows one more failed attempt.
    assert.equal((await Promise.all([patient, rival.withLock(lock, repair)]))[0], "done");
  });

  test("without a wait, waiters that hold all connections fail after 30 s", async (t) => {
    const start = Date.now();
    await assert.rejects(waitWithAllConnections(t, "all held without a wait", {}), fullPool);
    assert.ok(Date.now() - start >= 29_000);
  });

  test("a pool that keeps serving others does not keep a long lease's lock", async (t) => {
    const pool = openPool(t);
    let isBusy = true;
    const others = Array.from({ length: 3000 }, () => pool.connect().then((connection) => sleep(isBusy ? 200 : 0).then(() => connection.release())));
    const fault = { gate: new PostgresGate(pool), healthy: healthyGate, repair: () => (isBusy = false) };
    await Promise.all([runBesideHealthyHost(t, "job", "long lease", fault, { ttlMs: 3_600_000 }), ...others]);
  });

  test("a transaction waits 30 s for its pool", async (t) => {
    const pool = openPool(t);
    const gate = new PostgresGate(pool);
    const grant = await server.client(t, lease).acquire("transaction", { arm: [gate] });
    const [taken, start] = [await pool.connect(), Date.now()];
    await assert.rejects(gate.transaction(grant, assert.fail), fullPool).finally(() => taken.release());
    assert.ok(Date.now() - start >= 29_000);
  });
}

function testLongOutagesOfTheService() {
  serverTest("a set starts again after an outage has cost it a member", async (t) => {
    const flags = ["--listen", await exclusiveAddress(), "--data", temporaryDirectory({ inMemory: true })];
    let service = await Server.start(...flags);
    const [client, blocker] = [service.client(t, { ttlMs: 15_000 }), await service.client(t).acquire("b")];
    t.after(() => service.stop());
    const witness = await client.acquire("witness");
    const result = client.withLocks(["a", "b"], { waitMs }, () => "ran");
    await service.untilWaiters("b", 1);
    await service.stop();
    await Promise.race([witness.waitLost(), result]);
    service = await Server.start(...flags);
    await blocker.release();
    assert.equal(await result, "ran");
  });

  serverTest("a request that the service turns away for longer than a TTL is still sent", async (t) => {
    let overloadedUntil;
    const intercept = (request, response) => {
      if (!request.url.endsWith("/Acquire")) return false;
      overloadedUntil ??= Date.now() + 20_000;
      return Date.now() < overloadedUntil && response.writeHead(429).end();
    };
    const { address } = await startProxy(server.address, undefined, intercept);
    assert.equal(await server.client(t, { servers: address, ttlMs: 15_000 }).withLock("overloaded", { waitMs }, () => "ran"), "ran");
  });
}

describe("waiting", { concurrency: true }, () => {
  testBrokenHosts();
  testLoneCallers();
  testKeptLocks();
  testUnarmedKeys();
  testPools();
  if (!inFullTier) return;
  testLongDisturbances();
  testLongOutagesOfTheService();
});
