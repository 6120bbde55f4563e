import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { PostgresGate } from "holdfast-client";
import pg from "pg";
import { startPostgres } from "./support/postgres.mjs";
import { start, temporaryDirectory, unusedAddress } from "./support/processes.mjs";
import { examplesOf } from "./support/project.mjs";

const postgres = await startPostgres();
after(() => postgres.stop());
await postgres.install();
const gate = new PostgresGate(postgres.pool);
const token = (lock, number) => `${number}@${"1".repeat(32)}.${"1".repeat(16)}.x0.${lock}`;

async function armed(lock, number) {
  await gate.arm(token(lock, number));
  return token(lock, number);
}

async function connect(t, url = postgres.url) {
  const connection = new pg.Client(url);
  await connection.connect();
  t.after(() => connection.end());
  return connection;
}

test("a successor ends the connections of the page's pool, and refuses new ones", async (t) => {
  const recipe = /const jobPool = .*?(?= {2}try)/s.exec(examplesOf("docs/guides/whole-job.md").join(""))[0];
  const createPool = new Function("pg", "gate", "grant", "process", `${recipe} return jobPool;`);
  const pool = createPool(pg, gate, await armed("pool", 1), { env: { DATABASE_URL: postgres.url } });
  t.after(() => pool.end());
  const held = await pool.connect();
  await pool.query("CREATE TABLE mail AS SELECT 'committed' AS state");
  await held.query("BEGIN; INSERT INTO mail VALUES ('open')");
  const idleRemoved = new Promise((resolve) => pool.once("remove", resolve));
  await armed("pool", 2);
  await assert.rejects(held.query("COMMIT"));
  await idleRemoved;
  await assert.rejects(gate.leave(held, token("pool", 1)), { code: "unavailable" });
  held.release();
  await assert.rejects(pool.query("INSERT INTO mail VALUES ('late')"), { kind: "stale" });
  assert.deepEqual((await postgres.pool.query("TABLE mail")).rows, [{ state: "committed" }]);
});

test("a connection that has left survives the successor", async (t) => {
  const connection = await connect(t);
  await gate.join(connection, await armed("left", 1));
  await gate.leave(connection, token("left", 1));
  await armed("left", 2);
  assert.equal((await connection.query("SELECT 1")).rowCount, 1);
});

test("a failure closes the connection, also for its pool", async () => {
  const held = await armed("failing", 1);
  await postgres.installRelease("2d2ddea", "old");
  for (const [action, error] of [
    [(c) => gate.join(c, token("failing", 2)), { kind: "unarmed" }],
    [(c) => gate.join(c, "'"), { kind: "malformed" }],
    [(c) => new PostgresGate(postgres.pool, { schema: "old" }).join(c, held), /outdated.*gate sql install/],
    [(c) => gate.leave(c, held), /has not joined/],
    [(c) => gate.join(c, held).then(() => c.query("BEGIN")).then(() => gate.leave(c, held)), /outside any transaction/],
  ]) {
    const connection = await postgres.pool.connect();
    await assert.rejects(action(connection), error);
    await assert.rejects(connection.query("SELECT 1"), /closed/);
    connection.release();
  }
  await assert.rejects(gate.join(postgres.pool, held), /not a connection/);
});

test("a pooler is refused unless it is trusted", async (t) => {
  const [address, server, config] = [await unusedAddress(), new URL(postgres.tcpUrl), join(temporaryDirectory(), "pgbouncer.ini")];
  const [host, port] = address.split(":");
  const settings = [`listen_addr=${host}`, `listen_port=${port}`, "auth_type=any", "unix_socket_dir="];
  writeFileSync(config, ["[databases]", `postgres=host=${server.hostname} port=${server.port} user=postgres`, "[pgbouncer]", ...settings, ""].join("\n"));
  const pooler = await start("/usr/sbin/pgbouncer", [...(process.getuid() === 0 ? ["-u", "postgres"] : []), config], /process up/);
  const [held, url] = [await armed("pooler", 1), `postgres://postgres@${address}/postgres`];
  const [refused, trusted] = [await connect(t, url), await connect(t, url)];
  t.after(() => pooler.stop());
  await assert.rejects(gate.join(refused, held), /pooler.*trustProxy/);
  await gate.join(trusted, held, { trustProxy: true });
  await armed("pooler", 2);
  await assert.rejects(trusted.query("SELECT 1"));
});
