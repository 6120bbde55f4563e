// Failures of the whole database server, so the cases take turns.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { Cluster, routes, sql, startPooler } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { findProgram } from "../support/postgres.mjs";
import { run, runScript, temporaryDirectory, until } from "../support/processes.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());

async function setStandbys(names) {
  await cluster.sql(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`);
  await cluster.sql("SELECT pg_reload_conf()");
  await until("the setting", async () => (await cluster.sql("SHOW synchronous_standby_names"))[0] === names);
  await cluster.sql("CHECKPOINT"); // The checkpointer applies it.
}

/** Starts an acquire that no standby confirms, and lets it finish after `meanwhile`. */
async function withoutStandby(t, engine, meanwhile) {
  const client = engine.client(t);
  await client.acquire("anchor");
  await setStandbys("absent");
  let granted = false;
  const waiter = client.acquire("a").then(() => (granted = true));
  try {
    await meanwhile();
    assert.equal(granted, false);
  } finally {
    await setStandbys("");
  }
  await waiter;
}

for (const route of routes) {
  test(`a commit that no standby confirms grants nothing: ${route}`, async (t) => {
    const engine = await cluster.engine(route);
    for (const setting of ["client_min_messages = error", "synchronous_commit = off"]) await engine.sql(`ALTER DATABASE ${engine.database} SET ${setting}`);
    const cancelled = new Set();
    const cancelWaits = async () => {
      for (const wait of await engine.backends("(query_start, pg_cancel_backend(pid))::text", "wait_event = 'SyncRep'")) cancelled.add(wait);
      return cancelled.size >= 3;
    };
    await withoutStandby(t, engine, () => until("three attempts", cancelWaits));
  });

  test(`a holder and its waiter outlast a crash: ${route}`, async (t) => {
    const engine = await cluster.engine(route);
    const [client, other] = [engine.client(t), engine.client(t)];
    let waiter;
    await client.runOnceFor("a", "monday", async (grant) => {
      waiter = other.withLock("a", ({ tokenNumber }) => tokenNumber > grant.tokenNumber);
      await engine.untilWaiters("a", 1);
      await cluster.server.stop();
      await cluster.server.start();
      const { holders } = await until("an answer", () => other.inspect("a").catch(() => {}));
      assert.equal(holders[0].token, grant.token);
    });
    assert.equal(await waiter, true);
    assert.equal(await other.runOnceFor("a", "monday", assert.fail), false);
  });
}

test("sessions that wait for a standby do not pile up", async (t) => {
  const engine = await cluster.engine();
  await withoutStandby(t, engine, async () => {
    const first = await until("a wait", async () => (await engine.backends("pid", "wait_event = 'SyncRep'"))[0]);
    await until("its end", async () => !(await engine.backends()).includes(first));
  });
});

test("a release whose answer is lost is no loss of the lock", async (t) => {
  const engine = await cluster.engine();
  const forwarder = await startForwarder(engine.address);
  const grant = await engine.client(t, { engine: engine.url({ address: forwarder.address }) }).acquire("a");
  forwarder.isSilent = true;
  const release = grant.release();
  await engine.untilFree("a");
  forwarder.isSilent = false;
  for (const socket of forwarder.open) socket.destroy();
  await release;
});

test("while the database is silent, a wait is unavailable and not busy, and the process exits", async (t) => {
  const engine = await cluster.engine();
  await engine.client(t).acquire("held");
  const output = await runScript(`
    import { startForwarder } from "./test/support/forwarder.mjs";
    const forwarder = await startForwarder("${engine.address}");
    const client = new Client({ engine: "postgres://postgres@" + forwarder.address + "/${engine.database}", ttlMs: 3_600_000 });
    await client.acquire("anchor");
    forwarder.isSilent = true;
    for (const name of ["held", "free"]) await client.acquire(name, { waitMs: 500 }).catch((error) => console.log(error.code));`);
  assert.equal(output, "unavailable\nunavailable\n");
});

test("the client follows a failover that loses commits", async (t) => {
  const engine = await cluster.engine();
  const relay = await startForwarder(cluster.server.address);
  const client = engine.client(t, { engine: engine.url({ address: `${cluster.server.address},${relay.address}` }), ttlMs: 30_000 });
  const kept = await client.acquire("kept");
  const standby = await cluster.postgres.startReplica();
  t.after(() => standby.stop());
  relay.upstream = standby.address;
  await sql(standby.tcpUrl, "ALTER SYSTEM SET primary_conninfo = ''");
  await standby.stop();
  await standby.start();
  const forgotten = await client.acquire("a");
  await cluster.server.stop();
  t.after(() => cluster.server.start());
  await standby.promote();
  assert.ok(await forgotten.waitLost());
  await client.withLock("a", (grant) => assert.ok(grant.tokenNumber > forgotten.tokenNumber));
  await kept.release();
  await client.close();
});

for (const content of ["--no-owner", "--schema-only"]) {
  test(`a running client continues after a restore: ${content}`, async (t) => {
    const engine = await cluster.emptyEngine();
    const [client, dump] = [engine.client(t), join(temporaryDirectory(), "dump")];
    assert.equal(await client.runOnceFor("a", "monday", () => {}), true);
    await run(findProgram("pg_dump"), ["-Fc", "-f", dump, content, engine.direct]);
    const last = await client.withLock("a", (grant) => grant.tokenNumber);
    await run(findProgram("pg_restore"), ["-ec", "--if-exists", "-d", engine.direct, dump]);
    const hasRows = content !== "--schema-only";
    assert.equal(await client.runOnceFor("a", "monday", () => {}), !hasRows);
    if (hasRows) await client.withLock("a", (grant) => assert.ok(grant.tokenNumber > last));
  });
}

test("dropping the tables loses the locks, and the next call installs them again", async (t) => {
  const engine = await cluster.emptyEngine();
  const client = engine.client(t, { ttlMs: 15_000 });
  const grant = await client.acquire("a");
  await until("the drop", () => engine.sql("DROP SCHEMA holdfast CASCADE").catch(() => {}));
  assert.ok(await grant.waitLost());
  assert.throws(() => grant.check(), /the lock tables were dropped/);
  assert.equal(await client.runOnceFor("a", "monday", () => {}), true);
});

test("a full pooler costs the lock, and says so", async (t) => {
  const engine = await cluster.engine();
  const pooler = await startPooler(cluster.server.address, 1);
  const url = engine.url({ address: pooler.address });
  const client = engine.client(t, { engine: url, ttlMs: 6000 });
  t.after(() => pooler.stop());
  const work = (grant) => Promise.race([sql(url, "SELECT pg_sleep(600)").catch(() => {}), grant.waitLost()]);
  await assert.rejects(client.withLock("a", work), { code: "lock-lost", message: /did not answer/ });
  await engine.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
});
