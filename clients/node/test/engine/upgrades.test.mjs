// The client installs the engine, but leaves a used one of 0.15.0 or earlier to the command.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Schedule, engineInstallSql } from "holdfast-client";
import { Cluster, routes, sql, startPooler } from "../support/engine.mjs";
import { findProgram } from "../support/postgres.mjs";
import { inFullTier, run } from "../support/processes.mjs";
import { nameOf, recorded } from "../support/releases.mjs";
import { binary } from "../support/server.mjs";
import { warning } from "../support/warnings.mjs";

const [cluster, dumps] = await Promise.all([Cluster.start(), recorded(/^pglock.*\.pgdump$/)]);
after(() => cluster.stop());
await cluster.sql("CREATE ROLE app LOGIN");
const lastOld = dumps.find((dump) => nameOf(dump) === "b2808135/pglock.pgdump"); // of 0.15.0
const old = dumps.slice(0, dumps.indexOf(lastOld) + 1);
// The required tier has one dump of each shape.
const required = [old[0], old.find((dump) => dump.endsWith("-runs.pgdump")), lastOld];
const waitMs = 3_600_000;
const refusal = { code: "invalid", message: /0\.15 or earlier.*run: holdfast engine install/ };

async function restore(engine, dump, { isUsed = true } = {}) {
  const load = (...flags) => run(findProgram("pg_restore"), ["--no-owner", "-d", engine.direct, ...flags, dump]);
  await engine.sql("DROP SCHEMA IF EXISTS holdfast CASCADE");
  if (isUsed) {
    await load();
  } else {
    await load("--schema-only");
    await load("--data-only", "--table=holdfast_lock_domain");
  }
  await engine.sql("GRANT USAGE ON SCHEMA holdfast TO app; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app");
}

async function contents(engine) {
  const dump = await run(findProgram("pg_dump"), [engine.direct]);
  return dump.replaceAll(/^\\(un)?restrict .*/gm, ""); // Its key is random.
}

async function refuseUsed(t, engine, dump) {
  await restore(engine, dump);
  const before = await contents(engine);
  const job = engine.client(t, { engine: engine.url({ login: "app" }) });
  for (const client of [engine.client(t), job]) {
    await assert.rejects(client.acquire("new", { waitMs }), refusal);
    await assert.rejects(client.inspect("new"), refusal);
  }
  await assert.rejects(engine.sql(engineInstallSql()), { ...refusal, code: "P0001" });
  assert.equal(await contents(engine), before);
  // Some dumps have holders whose leases last for a century.
  await engine.sql("UPDATE holdfast.holdfast_lock_session SET heard = now() - 2 * ttl");
  await run(binary, ["engine", "install", ...engine.flags]);
  assert.equal(await job.runOnceFor("new", "monday", { maxHoldMs: waitMs }, () => {}), true);
}

async function migrateUnused(t, engine, dump) {
  await restore(engine, dump, { isUsed: false });
  const before = await contents(engine);
  const job = engine.client(t, { engine: engine.url({ login: "app" }) });
  await assert.rejects(job.acquire("new", { waitMs }), { code: "denied", message: /role app cannot.*as postgres, run: holdfast engine install/ });
  const owner = engine.client(t);
  assert.deepEqual((await owner.inspect("new")).holders, []);
  assert.equal(await contents(engine), before);
  // A scheduled job reads its lock before it has a session.
  assert.equal(await owner.runOnceFor("first", new Schedule("@yearly", "UTC"), () => {}), true);
  assert.equal(await job.runOnceFor("new", "monday", { maxHoldMs: waitMs }, () => {}), true);
}

for (const [name, check] of [["a used old engine is refused", refuseUsed], ["the owner migrates an unused old engine", migrateUnused]]) {
  test(name, { concurrency: 8 }, async (t) => {
    const cases = routes.flatMap((route) => (inFullTier ? old : required).map((dump) => [route, dump]));
    const runCase = ([route, dump]) => t.test(`${nameOf(dump)}: ${route}`, async (t) => check(t, await cluster.emptyEngine(route), dump));
    await Promise.all(cases.map(runCase));
  });
}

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
  test(`an old engine is restored under a live client: ${route}`, async (t) => {
    const engine = await cluster.emptyEngine(route);
    const client = engine.client(t);
    const grant = await client.acquire("new");
    assert.equal((await client.inspect("new")).holders.length, 1);
    await restore(engine, lastOld);
    await assert.rejects(client.acquire("next", { waitMs }), refusal);
    await assert.rejects(client.inspect("new"), refusal);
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

// The waiting clients filled the pooler, which the application needs too.
test("waiting for a migration takes no connection", async (t) => {
  const [engine, pooler] = [await cluster.emptyEngine(), await startPooler(cluster.server.address, 1)];
  const url = engine.url({ address: pooler.address });
  const client = engine.client(t, { engine: url });
  const migration = await engine.connect(t);
  t.after(pooler.stop);
  await migration.query(`BEGIN; ${engineInstallSql()}`);
  const waits = Promise.all([{}, { waitMs }].map((options, index) => client.runOnceFor(`job ${index}`, "monday", options, () => {})));
  const giveUp = (limitMs) => assert.rejects(client.acquire("new", { waitMs: limitMs }), { code: "unavailable", message: /perhaps a migration/ });
  await Promise.all([giveUp(0), giveUp(6000)]);
  assert.deepEqual(await sql(url, "SELECT 1"), [1]);
  await migration.query("COMMIT");
  assert.deepEqual(await waits, [true, true]);
});

test("a backup role can dump after the first lock", async (t) => {
  const engine = await cluster.emptyEngine();
  await engine.sql("CREATE TABLE invoice (id int); GRANT SELECT ON invoice TO app");
  await engine.client(t).withLock("new", () => {});
  assert.match(await run(findProgram("pg_dump"), [engine.url({ login: "app" })]), /COPY holdfast.holdfast_request /);
});
