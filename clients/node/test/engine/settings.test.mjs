// What the client decides without a database.
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { Client, engineInstallSql } from "holdfast-client";
import pg from "pg";
import { listen, temporaryDirectory } from "../support/processes.mjs";
import { importSource, sharedCases } from "../support/shared-cases.mjs";

process.env.HOME = temporaryDirectory();
const { parseEngineAddress } = await importSource("engine/address.ts");
const { classify, finalError, isRetried } = await importSource("engine/errors.ts");

const refusals = { "not-postgresql": /not a PostgreSQL URL/, malformed: /is malformed/, parameter: /cannot be applied|must be/ };

test("addresses agree with the shared cases", () => {
  for (const { name, address, refused, hosts, database, user, password = "", sslmode = "prefer", origin = "", settings = {} } of sharedCases("postgresql-addresses")) {
    if (refused) {
      const isRefusal = ({ code, message, stack }) => code === "invalid" && refusals[refused].test(message) && !stack.includes("hunter2");
      assert.throws(() => new Client({ engine: address }), isRefusal, name);
      continue;
    }
    const got = parseEngineAddress(address);
    // The cases have libpq's meaning of this word, and the client has that of pg.
    const verifies = /ssl(mode)?=require/i.test(address) && !/accept_invalid_certs|uselibpqcompat/.test(address);
    assert.deepEqual(
      [got.hosts.map(({ host, port }) => `${host}:${port}`), got.database, got.user, got.password, got.tls?.mode ?? "disable", got.origin, got.settings],
      [hosts, database, user, password, verifies ? "verify-full" : sslmode, origin, settings],
      name,
    );
  }
});

// With db=prod, the locks were silently kept in the user's default database.
test("an address must name its database", () => {
  for (const { address, shown, env = {} } of sharedCases("postgresql-addresses", "without_database")) {
    Object.assign(process.env, env);
    const isRefusal = ({ code, message, stack }) => code === "invalid" && message.includes(`write ${shown},`) && !stack.includes("hunter2");
    if (shown) assert.throws(() => new Client({ engine: address }), isRefusal, address);
    else assert.equal(parseEngineAddress(address).database, "shop", address);
    for (const name of Object.keys(env)) delete process.env[name];
  }
});

test("addresses mean what they mean to pg", (t) => {
  process.env.PGUSER = "ann";
  process.env.PGDATABASE = "books";
  t.after(() => ["PGUSER", "PGDATABASE"].forEach((name) => delete process.env[name]));
  for (const address of [
    "/run/postgresql",
    "/cloudsql/project:region:1 shop",
    "socket:/run/postgresql?db=shop&encoding=utf8",
    "socket:///run/some%20dir?db=shop&port=7",
    "socket://app:secret@/cloudsql/project:region:1?db=shop",
    "tcp://app@db/shop",
    "PostgreSQL://app@db/shop",
    "postgres://app:100%@db/shop",
    "postgres://app:%zz%ab%40@db/shop",
    "postgres://app:two words@db/shop",
    "postgres://app@server:p@ss@db/shop",
    "postgres://db:7?user=app@server&password=p@ss",
    "postgres://app:secret@db?application_name=web@1",
    "postgres://app@db/shop?options=-c+search_path%3Dsales+-c+work_mem%3D8MB",
  ]) {
    const { host, port, user, password, database, options } = new pg.Client(address).connectionParameters;
    const got = parseEngineAddress(address);
    assert.deepEqual([got.hosts, got.user, got.password, got.database, got.options], [[{ host, port }], user, password ?? "", database, options ?? ""], address);
  }
  assert.equal(parseEngineAddress("postgres://db?options=-c%20timezone=UTC+1").options, "-c timezone=UTC+1");
});

test("the quotes of an env file are removed, except from a password", (t) => {
  const variables = { PGHOST: '"db"', PGPORT: "'7'", PGUSER: '"ann"', PGDATABASE: '"shop"', PGPASSWORD: '"secret"' };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  const { hosts, user, database, password } = parseEngineAddress('"postgres://"');
  assert.deepEqual([hosts, user, database, password], [[{ host: "db", port: 7 }], "ann", "shop", '"secret"']);
});

test("libpq's variables fill the gaps of a URL", (t) => {
  const variables = { PGHOST: "db", PGPORT: "7", PGUSER: "ann", PGDATABASE: "shop", PGPASSWORD: "secret", PGSSLMODE: "require", PGAPPNAME: "web" };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  const { hosts, user, database, password, tls, applicationName } = parseEngineAddress("postgres://");
  assert.deepEqual([hosts, user, database, password, tls.mode, applicationName], [[{ host: "db", port: 7 }], "ann", "shop", "secret", "verify-full", "holdfast engine web"]);
  assert.deepEqual(parseEngineAddress("postgres://other:8").hosts, [{ host: "other", port: 8 }]);
});

/** The errors of Node.js and pg for each cause. login.test.mjs provokes those that are not temporary. */
const driverErrors = {
  refused: { code: "ECONNREFUSED" },
  "no-socket": { code: "ENOENT" },
  "unknown-host": { code: "ENOTFOUND" },
  closed: { message: "Connection terminated unexpectedly" },
  "closed-in-tls": { code: "ECONNRESET" },
  timeout: { code: "ETIMEDOUT" },
  "no-tls": { message: "The server does not support SSL connections" },
  "untrusted-certificate": { code: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" },
  "wrong-certificate-name": { code: "ERR_TLS_CERT_ALTNAME_INVALID" },
};

function verdictOf(error) {
  if (error.kind === "missing" || error.kind === "read-only") return error.kind;
  if (isRetried(error, false)) return "temporary";
  return finalError(error).kind === "denied" ? "denied" : "permanent";
}

test("errors agree with the shared cases", () => {
  // The driver has no error for a missing password: it asks the client for one.
  const cases = sharedCases("postgresql-errors").filter((each) => each.cause !== "no-password");
  for (const { at, cause, sqlstate, constraint, message, verdict, advice } of cases) {
    assert.ok(at !== "connect" || driverErrors[cause], cause);
    const error = at === "connect" ? { message, ...driverErrors[cause] } : { message, ...(sqlstate && { code: sqlstate, severity: "ERROR" }) };
    const classified = classify("db", at === "connect" ? "login" : at, { ...error, constraint });
    assert.equal(verdictOf(classified), verdict, `${at}: ${message}`);
    if (advice) assert.equal(classified.message.includes("--job-role ROLE"), advice === "set-up", message);
  }
});

test("what needs a server is refused by name, before any connection", async (t) => {
  const server = createServer(() => assert.fail("the client has connected"));
  const client = new Client({ engine: `postgres://app@${await listen(server)}/shop` });
  t.after(() => server.close());
  const refusal = (name) => ({ code: "invalid", message: new RegExp(`${name}.* needs a Holdfast server`) });
  for (const [name, value] of Object.entries({ value: "x", lockDelayMs: 1, oncePerMs: 1 })) {
    await assert.rejects(client.withLock("a", { [name]: value }, assert.fail), refusal(name));
    await assert.rejects(client.tryAcquire("a", { [name]: value }), refusal(name));
  }
  await assert.rejects(client.acquireAll(["a", { name: "b", value: "x" }]), refusal("value"));
  const tooHigh = { code: "invalid", message: /limit 1001 is too high.* 1000 permits/ };
  await assert.rejects(client.acquire("a", { limit: 1001 }), tooHigh);
  await assert.rejects(client.acquireAll(["a", { name: "b", limit: 1001 }]), tooHigh);
  await assert.rejects(client.runOnceFor("a", "monday", { lockDelayMs: 1000 }, assert.fail), refusal("lockDelayMs"));
  await assert.rejects(client.lead("a", { value: "x" }, assert.fail), refusal("value"));
});

test("wrong options are refused by the constructor, without the password", () => {
  const engine = "postgres://app:hunter2@db/shop";
  for (const [options, message] of [
    [{ engine, servers: "127.0.0.1:1" }, /engine and servers are both set/],
    [{ engine, tls: {} }, /engine and tls/],
    [{ engine, authToken: "hunter2" }, /engine and authToken/],
    [{ engine, password: "hunter2" }, /password is not a function/],
    [{ servers: "127.0.0.1:1", password: () => "hunter2" }, /password needs engine/],
    [{ engine: { connectionString: engine } }, /a pool cannot be shared/],
    [{ engine: `${engine}?sslkey=hunter2` }, /sslkey cannot be read/],
    [{ engine: `${engine}?user=app?password=hunter2` }, /malformed/],
    [{ engine: `${engine}%00` }, /malformed/],
    [{ engine: `${engine}?channel_binding=yes` }, /channel_binding must be/],
    [{ engine: `${engine}?connect_timeout=soon` }, /connect_timeout must be/],
  ]) {
    assert.throws(() => new Client(options), (error) => error.code === "invalid" && message.test(error.message) && !error.stack.includes("hunter2"));
  }
});

// next build runs constructors without their variables.
test("an unset engine fails at the first call, and never selects a server", async (t) => {
  const server = createServer(() => assert.fail("the client has connected"));
  process.env.HOLDFAST_SERVER = await listen(server);
  t.after(() => server.close());
  for (const engine of [undefined, ""]) {
    const client = new Client({ engine });
    for (const call of [client.acquire("a", { waitMs: 600_000 }), client.inspect("a"), client.lead("a", assert.fail)]) {
      await assert.rejects(call, { code: "invalid", message: /engine is empty/ });
    }
  }
});

test("engineInstallSql refuses what is no list of roles", () => {
  for (const options of [{ jobRoles: "app" }, { jobRoles: [""] }, { readRoles: [7] }, { readRoles: ["x".repeat(64)] }, { jobRoles: ["a\0"] }, { roles: [] }]) {
    assert.throws(() => engineInstallSql(options), { code: "invalid" });
  }
});
