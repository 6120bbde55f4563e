// The client uses the engine only if it is whole and safe, and otherwise installs it.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, test } from "node:test";
import { engineInstallSql } from "holdfast-client";
import { Cluster, routes, sql, startPooler } from "../support/engine.mjs";
import { findProgram } from "../support/postgres.mjs";
import { inFullTier, run, until } from "../support/processes.mjs";
import { nameOf, recorded, releasedBinary } from "../support/releases.mjs";
import { warning } from "../support/warnings.mjs";

const [cluster, released, dumps] = await Promise.all([Cluster.start(), releasedBinary(), recorded(/^pglock.*\.pgdump$/)]);
after(() => cluster.stop());
await cluster.sql("CREATE ROLE app LOGIN");
// Release 0.15.0 is the first with safe SQL.
const firstSafe = dumps.findIndex((dump) => nameOf(dump).startsWith("b2808135/"));
const newestUnsafe = dumps[firstSafe - 1];
// The required tier has one dump of each shape.
const required = [dumps[0], dumps.find((dump) => dump.endsWith("-runs.pgdump")), newestUnsafe, dumps[firstSafe]];
const waitMs = 3_600_000;
const ofEngine = "FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace";

async function restore(engine, dump) {
  await engine.sql("DROP SCHEMA IF EXISTS holdfast CASCADE");
  await run(findProgram("pg_restore"), ["--no-owner", "-d", engine.direct, dump]);
  await engine.sql("GRANT USAGE ON SCHEMA holdfast TO app; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app");
}

async function isSafe(engine) {
  const revision = "min(coalesce(substring(prosrc FROM 'revision ([0-9]+)')::int, 0))";
  const [safe] = await engine.sql(`SELECT ${revision} >= 6 AND to_regclass('holdfast.holdfast_job') IS NOT NULL ${ofEngine}`);
  return safe;
}

/** Runs `work` while the last release's command holds a lock, which it must still renew afterwards. Its role cannot install anything. */
async function besideReleasedHolder(engine, address, work) {
  const args = ["run", "held", "--engine", engine.url({ address, login: "app" }), "--ttl=30s", "--", "sh", "-c", 'echo "$HOLDFAST_TOKEN"; cat'];
  const holder = spawn(released, args, { stdio: ["pipe", "pipe", "ignore"] });
  const exited = once(holder, "exit");
  try {
    const [output] = await Promise.race([once(holder.stdout, "data"), exited]);
    const token = String(output).trim();
    await work(token);
    const [{ token: current, sessionId }] = (await engine.lock("held")).holders;
    assert.equal(current, token);
    const heard = async () => (await engine.sql("SELECT heard::text FROM holdfast.holdfast_lock_session WHERE id = $1", sessionId))[0];
    const before = await heard();
    await until("a renewal", async () => (await heard()) !== before);
  } finally {
    holder.stdin.end();
  }
  assert.deepEqual(await exited, [0, null]);
}

/** Like `besideReleasedHolder`, for SQL that every supported client refuses. */
async function besideHolderInSql(engine, address, work) {
  const call = (text) => sql(engine.url({ address, login: "app" }), `SELECT holdfast.holdfast_lock_${text}`);
  await call("open('holder', 3600000, 'channel', '', '')");
  await call("acquire('holder', 0, 1, 'held', true)");
  await work((await engine.lock("held")).holders[0].token);
  assert.deepEqual(await call("keepalive('holder')->'held'->0->>'grant'"), ["0.1"]);
}

async function upgradeBesideHolder(t, route, dump) {
  const engine = await cluster.emptyEngine(route);
  await restore(engine, dump);
  const wasSafe = dumps.indexOf(dump) >= firstSafe;
  const functions = async () => String(await engine.sql(`SELECT xmin ${ofEngine} ORDER BY oid`));
  const before = await functions();
  const besideHolder = wasSafe ? besideReleasedHolder : besideHolderInSql;
  await besideHolder(engine, engine.address, async (token) => {
    const job = engine.client(t, { engine: engine.url({ login: "app" }) });
    assert.equal((await job.inspect("held")).holders[0].token, token);
    if (!wasSafe) {
      await assert.rejects(job.acquire("new", { waitMs }), { code: "denied", message: /role app cannot.*as postgres, run: holdfast engine install/ });
      assert.equal(await functions(), before);
    }
    for (const client of [engine.client(t), job]) assert.equal(await client.tryAcquire("held"), null);
    assert.ok(await isSafe(engine));
    assert.equal((await functions()) === before, wasSafe);
    assert.equal(await job.runOnceFor("new", "monday", { maxHoldMs: waitMs }, () => {}), true);
  });
}

test("the owner upgrades what a job role refuses", { concurrency: 8 }, async (t) => {
  const cases = routes.flatMap((route) => (inFullTier ? dumps : required).map((dump) => [route, dump]));
  await Promise.all(cases.map(([route, dump]) => t.test(`${nameOf(dump)}: ${route}`, (t) => upgradeBesideHolder(t, route, dump))));
});

async function tryDuringInstall(t, route) {
  const engine = await cluster.emptyEngine(route);
  const installer = await engine.connect(t);
  await installer.query(`BEGIN; ${engineInstallSql()}`);
  const said = warning(new RegExp(`/${engine.database}: another transaction`));
  const ran = engine.client(t).runOnceFor("new", "monday", { waitMs: 0 }, () => {});
  await Promise.race([said, ran]);
  await installer.query("COMMIT");
  assert.equal(await ran, true);
}

for (const route of routes) {
  test(`old SQL is restored under a live client: ${route}`, async (t) => {
    const engine = await cluster.emptyEngine(route);
    const client = engine.client(t);
    const grant = await client.acquire("new");
    await restore(engine, newestUnsafe);
    assert.ok(await client.withLock("next", { waitMs }, () => isSafe(engine)));
    await assert.rejects(grant.release(), { code: "lock-lost" });
  });

  test(`a try outlasts a brief install: ${route}`, async (t) => {
    // A try waits for 5 s, and on a busy machine the install may be less brief than that.
    for (let round = 1; ; round++) {
      const began = Date.now();
      try {
        return await tryDuringInstall(t, route);
      } catch (error) {
        if (round === 3 || Date.now() - began < 5000) throw error;
      }
    }
  });
}

// The waiting clients filled the pooler, and the holders could not renew.
test("waiting for a migration takes no connection", async (t) => {
  const [engine, pooler] = [await cluster.emptyEngine(), await startPooler(cluster.server.address, 1)];
  await restore(engine, newestUnsafe);
  const url = engine.url({ address: pooler.address });
  const client = engine.client(t, { engine: url });
  const migration = await engine.connect(t);
  t.after(pooler.stop);
  let waits;
  await besideHolderInSql(engine, pooler.address, async () => {
    await migration.query(`BEGIN; ${engineInstallSql()}`);
    waits = Promise.all([{}, { waitMs }].map((options, index) => client.runOnceFor(`job ${index}`, "monday", options, () => {})));
    const giveUp = (limitMs) => assert.rejects(client.acquire("new", { waitMs: limitMs }), { code: "unavailable", message: /perhaps a migration/ });
    await Promise.all([giveUp(0), giveUp(6000)]);
    assert.deepEqual(await sql(url, "SELECT 1"), [1]);
  });
  await migration.query("COMMIT");
  assert.deepEqual(await waits, [true, true]);
});

test("a backup role can dump after the first lock", async (t) => {
  const engine = await cluster.emptyEngine();
  await engine.sql("CREATE TABLE invoice (id int); GRANT SELECT ON invoice TO app");
  await engine.client(t).withLock("new", () => {});
  assert.match(await run(findProgram("pg_dump"), [engine.url({ login: "app" })]), /COPY holdfast.holdfast_lock /);
});
