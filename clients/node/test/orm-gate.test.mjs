// What the table of cases in clients/ormtest cannot express, with the same ORMs.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, beforeEach, test } from "node:test";
import { OrmGate, PostgresGate, refusalOf } from "holdfast-client";
import { installOrms, ormDir } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { packageDir, patienceMs, until } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";
import { warning } from "./support/warnings.mjs";

const [server, postgres] = await Promise.all([Server.start(), startPostgres(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
const { pool } = postgres;
await pool.query("CREATE TABLE guarded (id text PRIMARY KEY); CREATE TABLE plain (id text PRIMARY KEY)");
await postgres.install("--table", "guarded", "--lock", "rows");
beforeEach(() => pool.query("DELETE FROM plain"));

const patient = { idleTimeoutMs: patienceMs };
const plainRows = async () => (await pool.query("SELECT id FROM plain ORDER BY id")).rows.map(({ id }) => id);

async function open(t, row, connections = 2) {
  const module = await import(`${ormDir}/rows/${row}.mjs`);
  const orm = await module.open({ url: postgres.tcpUrl, connections, prepare: true });
  t.after(() => orm.close());
  return orm;
}

/** Returns the text of a token that is armed and that no client knows to be lost. */
function armedToken(t, gate) {
  return server.client(t).withLock("rows", { arm: [gate] }, (grant) => grant.token);
}

function deferred() {
  let resolve;
  const promise = new Promise((settle) => (resolve = settle));
  return { promise, resolve };
}

/**
 * Has PostgreSQL close the open transaction's connection, as the idle limit does. The statement itself waits for the end,
 * because a second one could close the test's next transaction.
 */
async function closeTransaction() {
  const sql = "SELECT pg_terminate_backend(pid, $1) FROM pg_stat_activity WHERE state = 'idle in transaction'";
  await until("an open transaction", async () => (await pool.query(sql, [patienceMs])).rowCount > 0);
}

// postgres.js 3 ran them on the connection's next use, and then sent its COMMIT or ROLLBACK there.
for (const row of ["postgres3", "drizzle-postgres3"]) {
  const lateWork = {
    "a statement": (orm, tx, pause) => pause().then(() => orm.write(tx, "plain", "late")),
    "a statement that was built earlier": async (orm, tx, pause) => {
      const statement = orm.write(tx, "plain", "late");
      await pause();
      await statement;
    },
    "a statement in a savepoint": (orm, tx, pause) => orm.savepoint(tx, (inner) => pause().then(() => orm.write(inner, "plain", "late"))),
  };
  for (const [name, work] of Object.entries(lateWork)) {
    test(`${row}: ${name} does not enter the next holder's transaction`, async (t) => {
      const orm = await open(t, row, 1);
      const gate = orm.gate(patient);
      const resume = deferred();
      const pause = () => closeTransaction().then(() => resume.promise);
      let late;
      await assert.rejects(gate.transaction(await armedToken(t, gate), (tx) => (late = work(orm, tx, pause))), { code: "unavailable" });
      await gate.transaction(await armedToken(t, gate), async (tx) => {
        await orm.write(tx, "plain", "next 1");
        resume.resolve();
        await assert.rejects(late, { code: "invalid", message: /transaction has ended/ });
        await orm.write(tx, "plain", "next 2");
      });
      assert.deepEqual(await plainRows(), ["next 1", "next 2"]);
    });
  }
}

/** Like closeTransaction, but with the event loop blocked, so that the next statement finds the connection closed. */
function closeTransactionUnnoticed() {
  const script = `
    import pg from "pg";
    const pool = new pg.Pool({ connectionString: process.argv[1] });
    while ((await pool.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction'")).rowCount > 0);
    await pool.end();`;
  execFileSync(process.execPath, ["--input-type=module", "-e", script, postgres.url], { cwd: packageDir, timeout: patienceMs });
}

// One more statement followed the caught error, and postgres.js 3 crashed when it wrote that to the closed socket.
for (const place of ["before", "inside"]) {
  test(`postgres3: the process survives a termination ${place} a savepoint whose errors are caught`, async (t) => {
    const orm = await open(t, "postgres3", 1);
    const gate = orm.gate();
    const token = await armedToken(t, gate);
    const nested = async (tx) => {
      if (place === "inside") closeTransactionUnnoticed();
      await orm.write(tx, "plain", "lost").catch(() => {});
    };
    const work = async (tx) => {
      if (place === "before") closeTransactionUnnoticed();
      await tx.savepoint(nested).catch(() => {});
      await orm.write(tx, "plain", "late");
    };
    await assert.rejects(gate.transaction(token, work), { code: "unavailable" });
    await gate.transaction(token, (tx) => orm.write(tx, "plain", "next"));
    assert.deepEqual(await plainRows(), ["next"]);
  });
}

for (const row of ["pg", "prisma", "drizzle", "kysely", "knex", "sequelize", "typeorm", "postgres3", "postgres4"]) {
  test(`${row}: a handle is useless after its transaction, and refusalOf sees through the library's errors`, async (t) => {
    const orm = await open(t, row);
    const gate = orm.gate(patient);
    const token = await armedToken(t, gate);
    const { tx } = await gate.transaction(token, (tx) => ({ tx }));
    await assert.rejects(async () => await orm.write(tx, "plain", "late"));
    assert.deepEqual(await plainRows(), []);

    await armedToken(t, gate);
    const failureOf = (write) => orm.transaction(async (tx) => void (await write(tx))).then(assert.fail, (error) => error);
    const unfenced = await failureOf((tx) => orm.write(tx, "guarded", "a"));
    assert.match(refusalOf(unfenced).message, /holdfast: .*carries no fencing token/);
    assert.equal(refusalOf(new Error("saving failed", { cause: unfenced })).kind, "malformed");
    assert.equal(refusalOf(await failureOf((tx) => orm.sql(tx, "SELECT 1/0"))), undefined);
  });
}

// TypeORM reported only that its query runner had been released.
test("typeorm: a closed connection is named as the cause", async (t) => {
  const orm = await open(t, "typeorm");
  const gate = orm.gate(patient);
  const token = await armedToken(t, gate);
  const released = (tx) => closeTransaction().then(() => until("TypeORM to notice", () => tx.queryRunner.isReleased));
  for (const work of [released, (tx) => released(tx).then(() => orm.write(tx, "plain", "late"))]) {
    await assert.rejects(gate.transaction(token, work), { code: "unavailable", message: /idleTimeoutMs/ });
  }
  assert.deepEqual(await plainRows(), []);
});

test("the callback's own errors stay its own", async (t) => {
  const orm = await open(t, "drizzle");
  const gate = orm.gate(patient);
  const token = await armedToken(t, gate);
  const reset = Object.assign(new Error("another service hung up"), { code: "ECONNRESET" });
  for (const thrown of [reset, undefined, "text"]) {
    await assert.rejects(gate.transaction(token, () => Promise.reject(thrown)), (error) => error === thrown);
    assert.equal(refusalOf(thrown), undefined);
  }
});

test("results, options and arrays of statements pass through", async (t) => {
  const drizzle = await open(t, "drizzle");
  const token = await armedToken(t, drizzle.gate());
  const show = (tx) => drizzle.sql(tx, "SHOW transaction_isolation");
  const { rows } = await drizzle.gate(patient).transaction(token, show, { isolationLevel: "serializable" });
  assert.deepEqual(rows, [{ transaction_isolation: "serializable" }]);
  const orm = await open(t, "postgres3");
  await orm.gate(patient).transaction(token, (tx) => [orm.write(tx, "plain", "a"), orm.write(tx, "plain", "b")]);
  assert.deepEqual(await plainRows(), ["a", "b"]);
});

test("functions that do not commit one transaction of their own are refused", async (t) => {
  const orm = await open(t, "knex");
  const knex = orm.db;
  const token = await armedToken(t, orm.gate());
  const attempt = ({ transaction = (work) => knex.transaction(work), query = (text, tx) => (tx ?? knex).raw(text) }, options) =>
    new OrmGate(transaction, { query, pool: null, ...patient }).transaction(token, (tx) => orm.write(tx, "plain", "a"), options);
  await assert.rejects(attempt({}, { isolationLevel: "serializable" }), { code: "invalid", message: /ignore the options/ });
  await assert.rejects(attempt({ transaction: (work) => work(knex) }), { code: "invalid", message: /not a pool/ });
  await assert.rejects(attempt({ query: (text) => knex.raw(text) }), { code: "invalid", message: /not a pool/ });
  await assert.rejects(attempt({ query: async (text, tx) => void (await tx.raw(text)) }), { code: "invalid", message: /no rows/ });
  await assert.rejects(attempt({ transaction: async () => {} }), { code: "invalid", message: /ended early/ });
  const rollBack = (work) => knex.transaction((tx) => work(tx).then(() => Promise.reject(new Error("dry run")))).catch(() => {});
  await assert.rejects(attempt({ transaction: rollBack }), { kind: "aborted" });
  await knex.transaction(async (outer) => {
    await assert.rejects(attempt({ transaction: (work) => outer.transaction(work) }), { code: "invalid", message: /already open/ });
    await orm.write(outer, "plain", "outer");
  });
  assert.deepEqual(await plainRows(), ["outer"]);
});

test("wrong options are refused at once", () => {
  const options = { query() {}, pool: null };
  assert.throws(() => new OrmGate(options), { code: "invalid", message: /first argument/ });
  for (const wrong of [{ pool: undefined }, { pool: {} }, { query: "SELECT" }, { schema: "" }, { idleTimeoutMs: 0 }, { idle: 1 }]) {
    assert.throws(() => new OrmGate(() => {}, { ...options, ...wrong }), { code: "invalid", message: new RegExp(Object.keys(wrong)[0]) });
  }
});

// A rollback to a savepoint would remove the check, and a caught refusal would look like a commit.
for (const row of ["pg", "prisma", "drizzle", "kysely", "knex", "sequelize", "typeorm", "postgres3"]) {
  test(`${row}: PostgresGate.carry refuses the ORM's own transaction`, async (t) => {
    const orm = await open(t, row, 1);
    const gate = new PostgresGate(pool, patient);
    const token = await armedToken(t, gate);
    const own = orm.transaction((tx) => gate.carry((text) => orm.sql(tx, text), token).then(assert.fail));
    await assert.rejects(own, { code: "invalid", message: /inside gate.transaction/ });
  });
}

// The transaction gave up after one lease.
test("a transaction outlasts a full pool while its lease is renewed", async (t) => {
  const orm = await open(t, "pg", 1);
  const gate = orm.gate(patient);
  const grant = await server.client(t).acquire("rows", { arm: [gate] });
  const leasesMs = [50, 50, 50, patienceMs];
  t.mock.method(grant, "remainingMs", () => leasesMs.shift());
  const taken = await orm.db.connect();
  const advised = warning(/transaction has waited.*all 1 connections of the pool are in use/);
  const result = gate.transaction(grant, (tx) => orm.write(tx, "plain", "late"));
  await Promise.race([result, until("three leases to pass", () => leasesMs.length === 0)]);
  taken.release();
  await Promise.all([result, advised]);
  assert.deepEqual(await plainRows(), ["late"]);
});

test("a pool that is exhausted is named as the cause", async (t) => {
  const orm = await open(t, "pg", 1);
  const gate = orm.gate(patient);
  const grant = await server.client(t).acquire("rows", { arm: [gate] });
  let leaseMs = 50;
  t.mock.method(grant, "remainingMs", () => leaseMs); // Arming waits for the rest of the lease, and a transaction while it is renewed.
  const taken = await orm.db.connect();
  const exhausted = { code: "unavailable", message: /all 1 connections of the pool are in use/ };
  await assert.rejects(gate.arm(grant), exhausted);
  const abandoned = assert.rejects(gate.transaction(grant, (tx) => orm.write(tx, "plain", "abandoned")), exhausted);
  leaseMs = 0;
  await abandoned;
  taken.release();
  await gate.transaction(grant.token, (tx) => orm.write(tx, "plain", "next"));
  assert.deepEqual(await plainRows(), ["next"]);
});
