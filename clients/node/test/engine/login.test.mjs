// Passwords, TLS, rights and the installation, on a server that checks them.
import assert from "node:assert/strict";
import { chownSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { inspect } from "node:util";
import { engineInstallSql } from "holdfast-client";
import { createCertificate } from "../support/certificates.mjs";
import { Cluster, sql } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { findProgram } from "../support/postgres.mjs";
import { run, runScript, temporaryDirectory, until } from "../support/processes.mjs";
import { binary } from "../support/server.mjs";

const [cluster, authority, stranger] = await Promise.all([Cluster.start(), createCertificate("authority"), createCertificate("stranger")]);
after(() => cluster.stop());
const engine = await cluster.engine();
const [certificate, clientCertificate] = await Promise.all([createCertificate("server", authority), createCertificate("certified", authority)]);

const rules = ["hostssl all certified all cert", "hostnossl all plain all trust", "host all plain all reject", "host all cleartext all password"];
const files = {
  "server.crt": readFileSync(certificate.certFile),
  "server.key": readFileSync(certificate.keyFile),
  "root.crt": readFileSync(authority.certFile),
  "pg_hba.conf": [...rules, "host all +protected all scram-sha-256", "host all all all trust", "local all all trust"].join("\n"),
};
for (const [name, content] of Object.entries(files)) {
  const [path, { uid = process.getuid(), gid = process.getgid() }] = [join(cluster.server.data, name), cluster.postgres.options];
  writeFileSync(path, content, { mode: 0o600 });
  chownSync(path, uid, gid);
}
await engine.sql(`
  CREATE ROLE protected IN ROLE pg_read_all_data, pg_write_all_data;
  ${["app", "rotated", "outdated", "blocked", "cleartext", "certified", "plain"].map((role) => `CREATE ROLE ${role} LOGIN PASSWORD 'hunter2' IN ROLE protected;`).join("")}`);
await cluster.server.stop();
// The certificate names 127.0.0.1, and the cluster's own address is another.
await cluster.server.start("ssl=on", "ssl_ca_file=root.crt", `listen_addresses=127.0.0.1,${cluster.server.address.split(":")[0]}`);
const named = `127.0.0.1:${cluster.server.port}`;

let locks = 0;
const lock = (t, place, options) => engine.client(t, { engine: engine.url(place), ...options }).withLock(`lock ${locks++}`, { waitMs: 600_000 }, () => {});
const fails = (code, message) => (error) => {
  assert.deepEqual([error.code, message.test(error.message), inspect(error).includes("hunter")], [code, true, false], error.message);
  return true;
};
const disconnect = (role) => engine.backends("pg_terminate_backend(pid)", `usename = '${role}'`);

test("each address uses its own passfile, which outranks PGPASSFILE", async (t) => {
  const [right, wrong, open] = [["hunter2", 0o600], ["hunter3", 0o600], ["hunter2", 0o640]].map(([password, mode]) => {
    const path = join(temporaryDirectory(), "pgpass");
    writeFileSync(path, `*:*:*:app:${password}\n`, { mode });
    return path;
  });
  const lockWith = (file) => lock(t, { login: "app", query: `passfile=${file}` });
  await Promise.all([
    lockWith(right),
    assert.rejects(lockWith(wrong), fails("denied", /password authentication failed/)),
    assert.rejects(lockWith(open), fails("denied", /passfile.*0600/)),
    assert.rejects(lockWith(`${right}.missing`), fails("denied", /wants a password/)),
  ]);
  const options = { engine: engine.url({ login: "app", query: `passfile=${right}` }), ttlMs: 120_000 };
  await runScript(`await new Client(${JSON.stringify(options)}).acquire("passfile");`, { PGPASSFILE: wrong });
});

describe("passwords", { concurrency: true }, () => {
  test("a wrong or missing one fails at once", async (t) => {
    await lock(t, { login: "app:hunter2" });
    await assert.rejects(lock(t, { login: "app:hunter3" }), fails("denied", /password authentication failed/));
    await assert.rejects(lock(t, { login: "app" }), fails("denied", /wants a password/));
  });

  test("a password file and a Unix socket work", async (t) => {
    const PGPASSFILE = join(temporaryDirectory(), "pgpass");
    writeFileSync(PGPASSFILE, "*:*:*:app:hunter2\n", { mode: 0o600 });
    await runScript(`await new Client({ engine: "${engine.url({ login: "app" })}", ttlMs: 120_000 }).acquire("file");`, { PGPASSFILE });
    await lock(t, { query: `host=${cluster.postgres.options.cwd}&sslmode=require` });
  });

  test("a function is asked at each login, and outranks the URL", async (t) => {
    let current = "hunter2";
    const client = engine.client(t, { engine: engine.url({ login: "rotated:old" }), password: async () => current });
    const grant = await client.acquire("rotated");
    current = "hunter3";
    await engine.sql("ALTER ROLE rotated PASSWORD 'hunter3'");
    assert.ok((await disconnect("rotated")).length > 0);
    await client.withLock("rotated/2", () => {});
    await grant.release();
    await assert.rejects(lock(t, { login: "rotated:old" }, { password: () => "hunter2" }), fails("denied", /authentication failed/));
  });

  test("a function that fails is tried again, and its error shows no secret", async (t) => {
    const broken = () => JSON.parse("hunter2");
    await assert.rejects(engine.client(t, { engine: engine.url({ login: "app" }), password: broken }).acquire("a"), fails("unavailable", /SyntaxError/));
    const answers = [broken, () => "hunter2"];
    await lock(t, { login: "app" }, { password: () => (answers.length > 1 ? answers.shift() : answers[0])() });
    await assert.rejects(lock(t, { login: "app" }, { password: () => ({ password: "hunter2" }) }), fails("invalid", /returned no password/));
  });

  test("while the function fails, a refusal of the last password is an outage", async (t) => {
    let password = () => "hunter2";
    const client = engine.client(t, { engine: engine.url({ login: "outdated" }), password: () => password() });
    const grant = await client.acquire("outdated");
    password = () => Promise.reject(new Error("the secret store is away"));
    await engine.sql("ALTER ROLE outdated PASSWORD 'hunter3'");
    await until("no connection", async () => (await disconnect("outdated")).length === 0);
    await assert.rejects(client.inspect("outdated"), { code: "unavailable" });
    password = () => "hunter3";
    await grant.release();
  });

  test("while the event loop is blocked, the last password keeps the lock", async () => {
    const terminate = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = 'blocked'";
    const output = await runScript(`
      import { execFileSync } from "node:child_process";
      import { block } from "./test/support/processes.mjs";
      const client = new Client({ engine: "${engine.url({ login: "blocked" })}", password: () => "hunter2", ttlMs: 12_000 });
      await client.withLock("blocked", () => {
        execFileSync("${findProgram("psql")}", ["-XAtc", "${terminate}", "${engine.direct}"], { stdio: "inherit" });
        block(13_000);
      });`);
    assert.match(output, /^[1-9]/);
  });
});

describe("TLS", { concurrency: true }, () => {
  const root = `sslrootcert=${authority.certFile}`;
  for (const [query, address, isEncrypted] of [
    ["", engine.address, true],
    ["sslmode=disable", engine.address, false],
    [`sslmode=require&${root}`, named, true],
    ["sslmode=require&uselibpqcompat=true", engine.address, true],
    [`sslmode=no-verify&sslrootcert=${stranger.certFile}`, engine.address, true],
    [`sslmode=verify-ca&${root}`, engine.address, true],
    [`sslmode=verify-full&${root}`, named, true],
    [`sslaccept=strict&sslcert=${authority.certFile}`, named, true],
    ["sslmode=no-verify&channel_binding=require", engine.address, true],
  ]) {
    test(`connects with ${query.replace(/=\/[^&]*/g, "=FILE") || "no parameter"}`, async (t) => {
      const name = `tls${locks++}`;
      await engine.client(t, { engine: engine.url({ login: "app:hunter2", address, query: `${query}&application_name=${name}` }) }).acquire(name);
      const states = await engine.backends("(SELECT ssl FROM pg_stat_ssl WHERE pid = pg_stat_activity.pid)", `application_name = 'holdfast engine ${name}'`);
      assert.equal(states[0], isEncrypted);
    });
  }

  test("a server that cannot be verified is refused at once", async (t) => {
    // With sslmode=require, the password went to a server that pg refuses.
    const required = ["sslmode=require", `sslmode=require&${root}`, `sslmode=require&sslrootcert=${stranger.certFile}`];
    const queries = [...required, `sslmode=verify-full&${root}`, "sslmode=verify-full", "ssl=true", "sslaccept=strict"];
    for (const query of queries) await assert.rejects(lock(t, { login: "app:hunter2", query }), fails("unavailable", /certificate.*sslrootcert.*no-verify/), query);
  });

  test("only prefer falls back to a plain connection", async (t) => {
    const { address } = await startForwarder(engine.address);
    await Promise.all([lock(t, { address }), lock(t, { login: "plain" })]);
    await assert.rejects(lock(t, { address, query: "sslmode=require" }), fails("unavailable", /does not support SSL/));
    await assert.rejects(lock(t, { login: "plain", query: "sslmode=no-verify" }), fails("denied", /pg_hba/));
  });

  test("a client certificate logs in", (t) => {
    return lock(t, { login: "certified", query: `sslmode=no-verify&sslcert=${clientCertificate.certFile}&sslkey=${clientCertificate.keyFile}` });
  });

  test("without channel binding, a server gets nothing of a password that requires it", async (t) => {
    const forwarder = await startForwarder(engine.address);
    for (const login of ["app:hunter2", "cleartext:hunter2", "postgres"]) {
      await assert.rejects(lock(t, { login, address: forwarder.address, query: "channel_binding=require" }), fails("unavailable", /channel binding/));
    }
    assert.deepEqual(forwarder.messages, []);
  });
});

describe("the installation", { concurrency: true }, () => {
  test("replicas that start together install once, and a read installs nothing", async (t) => {
    const fresh = await cluster.emptyEngine();
    assert.deepEqual((await fresh.client(t).inspect("a")).holders, []);
    assert.deepEqual(await fresh.sql("SELECT to_regnamespace('holdfast')"), [null]);
    // Clients with different settings have connections of their own.
    const clients = Array.from({ length: 6 }, (_, i) => fresh.client(t, { ttlMs: 120_000 + (i % 3) }));
    const ran = await Promise.all(clients.map((client) => client.runOnceFor("a", "monday", { skipRunning: true }, () => {})));
    assert.equal(ran.filter(Boolean).length, 1);
    await assert.rejects(clients[0].withLock("a", (grant) => grant.sign()), fails("invalid", /sign needs a Holdfast server/));
  });

  test("a role without rights gets advice, which works", async (t) => {
    const fresh = await cluster.emptyEngine();
    const [job, monitor] = ["job's $install$ \\ {{gate}} $& ü", "monitor"];
    await fresh.sql(`CREATE ROLE owner LOGIN; CREATE ROLE "${job}" LOGIN; CREATE ROLE ${monitor} LOGIN; ALTER DATABASE ${fresh.database} OWNER TO owner`);
    const [client, reader] = [job, monitor].map((role) => fresh.client(t, { engine: fresh.url({ login: encodeURIComponent(role) }) }));
    await assert.rejects(client.acquire("a", { waitMs: 600_000 }), fails("denied", /role "job.* cannot install.*engine install --job-role.*engineInstallSql.*can replace/));
    const script = engineInstallSql({ jobRoles: [job], readRoles: [monitor] });
    for (let repeats = 0; repeats < 2; repeats++) await sql(fresh.url({ login: "owner" }), script);
    const work = async (grant) => assert.equal((await reader.inspect("a")).holders[0].token, grant.token);
    assert.equal(await client.runOnceFor("a", "monday", work), true);
    await assert.rejects(reader.acquire("a"), fails("denied", /engineInstallSql/));
  });

  test("engineInstallSql is the SQL of the command, but migrates no used engine of 0.15.0", async () => {
    const printed = await run(binary, ["engine", "install", "--job-role", "a b", "--read-role", "c", "--print"]);
    assert.equal(engineInstallSql({ jobRoles: ["a b"], readRoles: ["c"] }).trim(), printed.trim().replace("migrates boolean := true", "migrates boolean := false"));
  });

  test("the URL's role owns what the first use creates", async (t) => {
    const fresh = await cluster.emptyEngine("pooled");
    await fresh.sql(`CREATE ROLE team; GRANT CREATE ON DATABASE ${fresh.database} TO team`);
    await fresh.client(t, { engine: fresh.url({ query: "role=team" }) }).acquire("a");
    assert.deepEqual(await fresh.sql("SELECT DISTINCT tableowner FROM pg_tables WHERE schemaname = 'holdfast'"), ["team"]);
  });

  // A function in a schema before pg_catalog stands in for the other server.
  const replace = (fresh, definition) => fresh.sql(`CREATE FUNCTION public.${definition}; ALTER DATABASE ${fresh.database} SET search_path = public, pg_catalog`);

  test("PostgreSQL 12 is refused at once, with nothing installed", async (t) => {
    const fresh = await cluster.emptyEngine();
    const version = "CASE $1 WHEN 'server_version_num' THEN '120019' ELSE pg_catalog.current_setting($1) END";
    await replace(fresh, `current_setting(text) RETURNS text LANGUAGE sql AS $$ SELECT ${version} $$`);
    await assert.rejects(fresh.client(t).acquire("a", { waitMs: 600_000 }), fails("invalid", /has version 12: want 13 or later/));
    assert.deepEqual(await fresh.sql("SELECT to_regnamespace('holdfast')"), [null]);
    await until("no connection", async () => (await fresh.backends()).length === 0);
  });

  test("a server without log positions, as Aurora is by default, is used", async (t) => {
    const fresh = await cluster.emptyEngine();
    await replace(fresh, "pg_current_wal_lsn() RETURNS pg_lsn LANGUAGE plpgsql AS $$ BEGIN RAISE 'wal_level is too low'; END $$");
    assert.equal(await fresh.client(t).withLock("a", () => "ran"), "ran");
  });
});

// The advice was to run engine install, which grants no such right.
test("a role without a right on a system object is told to get it", async (t) => {
  const fresh = await cluster.emptyEngine();
  const right = "SELECT ON pg_stat_activity";
  await fresh.sql(`CREATE ROLE restricted LOGIN; ALTER DATABASE ${fresh.database} OWNER TO restricted; REVOKE ${right} FROM PUBLIC`);
  const client = fresh.client(t, { engine: fresh.url({ login: "restricted" }) });
  await assert.rejects(client.acquire("a"), fails("denied", new RegExp(`^(?!.*engine install).*must grant this role ${right}`)));
  await fresh.sql(`GRANT ${right} TO restricted`);
  assert.equal(await client.withLock("a", () => "ran"), "ran");
});
