// Calls that start while the database cannot serve them.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import pg from "pg";
import { PostgresGate, postgresInstallSql } from "holdfast-client";
import { Cluster, routes, sql } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { until, unusedAddress } from "../support/processes.mjs";
import { sharedCases } from "../support/shared-cases.mjs";
import { warning } from "../support/warnings.mjs";

const cluster = await Cluster.start("wal_keep_size=64MB", "max_wal_senders=32");
const engine = await cluster.engine();
await engine.sql(postgresInstallSql());
await engine.sql(`
  CREATE ROLE writer LOGIN IN ROLE pg_read_all_data, pg_write_all_data;
  CREATE ROLE "read-only" LOGIN IN ROLE writer;
  ALTER ROLE "read-only" SET default_transaction_read_only = on`);
const replicas = [];
after(() => Promise.all([...replicas, cluster].map((server) => server.stop())));

async function startReplica() {
  const replica = await cluster.postgres.startReplica();
  replicas.push(replica);
  return replica;
}

async function promote(replica) {
  await replica.promote();
  await until("the promotion", async () => (await sql(replica.tcpUrl, "SELECT pg_is_in_recovery()").catch(() => []))[0] === false);
}

const [standby, frozen, retired] = [await startReplica(), await startReplica(), await startReplica()];
await promote(frozen);
await frozen.stop();
await frozen.start("default_transaction_read_only=on");
await promote(retired);
await sql(retired.tcpUrl, "ALTER ROLE writer SET default_transaction_read_only = on");
const addresses = {
  primary: cluster.server.address,
  standby: standby.address,
  frozen: frozen.address,
  retired: retired.address,
  down: await unusedAddress(),
};
const waitMs = 600_000;

/** Each begins an outage, and returns how to reach the server and how the outage ends. */
const outages = {
  async stopped() {
    const server = await startReplica();
    await promote(server);
    await server.stop();
    return [{ address: server.address }, () => server.start()];
  },
  async starting() {
    const server = await startReplica();
    await server.stop();
    await server.start("hot_standby=off");
    return [{ address: server.address }, () => server.promote()];
  },
};

// The job failed at once, although it could wait, and its occurrence was missed.
function testOutagesOfAGate() {
  for (const [name, begin] of Object.entries(outages)) {
    test(`a job with a wait runs once, although the database of its gate is ${name}`, async (t) => {
      const [place, end] = await begin();
      const pool = new pg.Pool({ connectionString: engine.url(place) });
      t.after(() => pool.end());
      const [client, lock, arm] = [engine.client(t), `gate ${name}`, [new PostgresGate(pool)]];
      const said = warning(new RegExp(`"${lock}" cannot be armed.*trying again`));
      const job = client.runOnceFor(lock, "monday", { waitMs, arm }, () => {});
      await said;
      for (const options of [{ waitMs: 500 }, {}]) {
        await assert.rejects(client.runOnceFor(`${lock}/2`, "monday", { ...options, arm }, assert.fail), { code: "unavailable" });
      }
      await end();
      assert.equal(await job, true);
    });
  }

  // Replicas met each other in their last attempts, and reported a skip although nobody had run the job.
  test("a job reports its gate's outage if its wait ends behind a holder", async (t) => {
    const pool = new pg.Pool({ connectionString: `postgres://postgres@${addresses.down}/postgres` });
    t.after(() => pool.end());
    const said = warning(/"behind" cannot be armed/);
    const job = engine.client(t).runOnceFor("behind", "monday", { waitMs: 15_000, arm: [new PostgresGate(pool)] }, assert.fail);
    const failed = assert.rejects(job, { code: "unavailable" });
    await Promise.race([said, failed]);
    await engine.client(t).withLock("behind", () => failed);
  });

  test("a gate's wrong database fails at once", async (t) => {
    const pool = new pg.Pool({ connectionString: `postgres://postgres@${cluster.server.address}/absent` });
    t.after(() => pool.end());
    await assert.rejects(engine.client(t).runOnceFor("wrong gate", "monday", { waitMs, arm: [new PostgresGate(pool)] }, assert.fail), /absent/);
  });
}

function testReadOnlyCases() {
  for (const [index, { hosts, role, read, lock }] of sharedCases("postgresql-read-only").entries()) {
    test(`role ${role} on ${hosts.join(" and ")}: a read ${read}, and a lock is ${lock}`, async (t) => {
      const name = `case ${index}`;
      const held = await engine.client(t).acquire(name);
      const client = engine.client(t, { engine: engine.url({ login: role, address: hosts.map((host) => addresses[host]).join() }) });
      const checkRead = async () => {
        if (read === "fails") return assert.rejects(client.inspect(name), { code: "unavailable" });
        assert.equal((await client.inspect(name)).holders[0]?.token, hosts.includes("primary") ? held.token : undefined);
      };
      const checkLock = async () => {
        if (lock === "works") return client.withLock(`${name}/2`, async () => assert.equal((await engine.lock(`${name}/2`)).holders.length, 1));
        const message = { "read-only": /default_transaction_read_only/, standby: /is a standby/, temporary: /ECONNREFUSED/ }[lock];
        // Only an error that is not waited out can end the long wait.
        const [start, ownWaitMs] = [Date.now(), lock === "read-only" ? waitMs : 7000];
        await assert.rejects(client.acquire(`${name}/2`, { waitMs: ownWaitMs }), { code: "unavailable", message });
        assert.equal(Date.now() - start >= ownWaitMs - 100, lock !== "read-only");
      };
      await Promise.all([checkRead(), checkLock()]);
    });
  }

  // The read began again after each refusal, and failed if a waiting call's retries kept getting ahead of it.
  test("a refused write does not fail the read behind it", async (t) => {
    const countReads = async () => {
      const forwarder = await startForwarder(addresses.primary);
      forwarder.delayMs = 100;
      const client = engine.client(t, { engine: engine.url({ login: "read-only", address: forwarder.address }) });
      const read = client.inspect("read");
      const refused = assert.rejects(client.acquire("refused"), /default_transaction_read_only/);
      await Promise.all([read, refused]);
      return forwarder.queries(/holdfast_read_lock/).length;
    };
    // A read also begins again if a stall outlasts its time limit.
    await until("a read that is sent once", async () => (await countReads()) === 1);
  });
}

describe("a start", { concurrency: true }, () => {
  testOutagesOfAGate();
  testReadOnlyCases();

  for (const route of routes) {
    test(`a wrong database or role fails at once: ${route}`, async (t) => {
      const address = route === "pooled" ? cluster.pooler.address : cluster.server.address;
      for (const url of [`postgres://postgres:hunter2@${address}/absent`, `postgres://absent:hunter2@${address}/postgres`]) {
        await assert.rejects(engine.client(t, { engine: url }).acquire("a", { waitMs }), { code: "denied", message: /^(?!.*hunter2).*absent|authentication/ });
      }
    });
  }

  test("a failed login is followed by a pause, however many clients retry", async (t) => {
    const forwarder = await startForwarder(standby.address);
    const clients = Array.from({ length: 100 }, () => engine.client(t, { engine: engine.url({ address: forwarder.address }) }));
    const start = Date.now();
    await Promise.all(clients.map((client) => assert.rejects(client.acquire("a"), /is a standby/)));
    assert.ok(forwarder.logins <= (Date.now() - start) / 95 + 1, `${forwarder.logins} logins`);
  });
});
