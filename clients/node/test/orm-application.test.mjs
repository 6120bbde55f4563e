// The gate beside what an existing application has: hooks, caches, plugins, cursors, instrumentation and a busy pool.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, describe, test } from "node:test";
import { OrmGate, PostgresGate, postgresInstallSql } from "holdfast-client";
import pg from "pg";
import copyStreams from "pg-copy-streams";
import Cursor from "pg-cursor";
import QueryStream from "pg-query-stream";
import { installOrms, ormDir } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { inFullTier, patienceMs } from "./support/processes.mjs";
import { startRoute } from "./support/route.mjs";
import { Server } from "./support/server.mjs";
import { warning } from "./support/warnings.mjs";

process.setMaxListeners(0); // Many tests wait for a warning at the same time.
const [server, postgres] = await Promise.all([Server.start(), startPostgres(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
const { pool } = postgres;
await pool.query("CREATE TABLE guarded (id text PRIMARY KEY); CREATE TABLE plain (id text PRIMARY KEY)");
await postgres.install("--table", "guarded", "--lock", "guarded");

const load = createRequire(`${ormDir}/`);
const ormRows = ["prisma", "drizzle", "drizzle-postgres3", "kysely", "knex", "sequelize", "typeorm", "postgres3", "postgres4"];
const failure = new Error("the application failed");
const isFailure = (error) => error === failure;
const pgGate = new PostgresGate(pool, { idleTimeoutMs: patienceMs });
let lastId = 0;

/** Opens an ORM with one connection, and arms a lock. The lock and the row that `write` inserts belong to this test. */
async function open(t, row, settings = {}) {
  const module = await import(`${ormDir}/rows/${row}.mjs`);
  const orm = await module.open({ url: postgres.tcpUrl, connections: 1, prepare: true, ...settings });
  let closing;
  const close = () => (closing ??= orm.close());
  t.after(close);
  const id = `test-${++lastId}`;
  const client = server.client(t);
  const armNext = () => client.withLock(id, { arm: [pgGate] }, (grant) => grant.token);
  const write = (tx) => orm.write(tx, "plain", id);
  const isWritten = async () => (await pool.query("SELECT FROM plain WHERE id = $1", [id])).rowCount === 1;
  return { orm, id, client, gate: orm.gate(), token: await armNext(), armNext, write, isWritten, close };
}

/** Queues for the ORM's only connection, and keeps it until `release` is called. */
function occupy(orm) {
  let release, done;
  const released = new Promise((resolve) => (release = resolve));
  const taken = new Promise((resolve) => {
    const keep = () => {
      resolve();
      return released;
    };
    done = Promise.resolve(orm.transaction(keep));
  });
  return { taken, release: () => Promise.all([release(), done]) };
}

const afterCommit = {
  sequelize: (orm, tx, hook) => tx.afterCommit(hook),
  typeorm: (orm, tx, hook) => void orm.db.subscribers.push({ afterTransactionCommit: hook }),
};

// The gate took a hook's error for the commit's, and reported a refusal or an unknown outcome.
for (const [row, register] of Object.entries(afterCommit)) {
  test(`${row}: the error of an after-commit hook passes through`, async (t) => {
    const reset = Object.assign(new Error("another service hung up"), { code: "ECONNRESET" });
    for (const act of [() => Promise.reject(failure), () => Promise.reject(reset), (orm) => orm.db.query("INSERT INTO guarded VALUES ('hook')")]) {
      const { orm, gate, token, write, isWritten } = await open(t, row, { connections: 2 });
      let thrown;
      const hook = () => act(orm).catch((error) => Promise.reject((thrown = error)));
      await assert.rejects(gate.transaction(token, (tx) => write(tx).then(() => void register(orm, tx, hook))), (error) => error === thrown);
      assert.ok(await isWritten());
    }
  });
}

test("sequelize: an after-commit hook does not hide a refused commit", async (t) => {
  const { gate, token, client, id } = await open(t, "sequelize");
  const work = async (tx) => {
    tx.afterCommit(() => Promise.reject(failure));
    await client.withLock(id, (grant) => pool.query("SELECT holdfast.holdfast_guard_raise($1)", [grant.token]));
  };
  await assert.rejects(gate.transaction(token, work), { kind: "stale" });
});

test("typeorm: a before-commit hook that catches an SQL error is no success", async (t) => {
  const { orm, gate, token, write, isWritten } = await open(t, "typeorm");
  orm.db.subscribers.push({ beforeTransactionCommit: ({ manager }) => manager.query("SELECT 1/0").catch(() => {}) });
  await assert.rejects(gate.transaction(token, write), { kind: "aborted" });
  assert.ok(!(await isWritten()));
});

function testOutages() {
  for (const row of ["pg", ...ormRows]) {
    test(`${row}: a wait outlasts a restart of the gate's database`, async (t) => {
      const route = await startRoute(t, postgres.server.address);
      const { gate, client, id } = await open(t, row, { url: `postgres://postgres@${route.address}/postgres` });
      await route.refuse();
      const said = warning(new RegExp(`"${id}" cannot be armed`));
      const result = client.withLock(id, { waitMs: patienceMs, arm: [gate] }, () => "ran");
      await Promise.race([said, result]);
      await route.restore();
      assert.equal(await result, "ran");
    });
  }
}

/** The gate cannot see into the pool of such an ORM. */
function testOwnPools() {
  test("knex: a wait gets through a pool that is always more than 3 s behind", async (t) => {
    const { orm, gate, client, id } = await open(t, "knex");
    let isBusy = true;
    const keepBusy = async () => {
      while (isBusy) await orm.db.raw("SELECT pg_sleep(0.2)");
    };
    const others = Array.from({ length: 25 }, keepBusy);
    await client.withLock(id, { waitMs: 600_000, arm: [gate] }, () => {}).finally(() => (isBusy = false));
    await Promise.all(others);
  });

  test("knex: the pool's own timeout still ends a longer wait", async (t) => {
    const knex = load("knex")({ client: "pg", connection: postgres.tcpUrl, pool: { min: 0, max: 1 }, acquireConnectionTimeout: 8000 });
    t.after(() => knex.destroy());
    const gate = new OrmGate((work) => knex.transaction(work), { query: (text, tx) => (tx ?? knex).raw(text), pool: null });
    const acquire = () => server.client(t).acquire("knex timeout", { waitMs: 600_000, arm: [gate] });
    await knex.transaction(() => assert.rejects(acquire(), { code: "unavailable", message: /Timeout acquiring a connection/ }));
  });
}

describe("cases that wait", { concurrency: true }, () => {
  for (const row of ["pg", ...ormRows]) {
    // The gate needed a second connection to confirm the commit, and arming waited for the whole lease.
    test(`${row}: a full pool does not hide a commit, fails a try promptly, and only delays a wait`, async (t) => {
      const { orm, gate, token, write, isWritten, client, id } = await open(t, row);
      let other, waiter;
      try {
        await gate.transaction(token, async (tx) => {
          other = occupy(orm);
          await write(tx);
        });
        assert.ok(await isWritten());
        await other.taken;
        const advised = warning(new RegExp(`"${id}/waiter" cannot be armed.*connections of the pool are in use`));
        waiter = client.withLock(`${id}/waiter`, { waitMs: patienceMs, arm: [gate] }, () => {});
        await assert.rejects(client.acquire(id, { waitMs: 0, arm: [gate] }), { code: "unavailable", message: /not armed: .*connections of the pool are in use/ });
        await Promise.race([advised, waiter]);
      } finally {
        await other.release();
      }
      await waiter;
      await client.withLock(id, { arm: [gate] }, () => {});
    });
  }
  testOutages();
  if (inFullTier) testOwnPools();

  test("a callback that returns with a cursor open commits nothing", async (t) => {
    const { gate, token, write, isWritten } = await open(t, "pg");
    const work = (tx) => write(tx).then(() => tx.query(new Cursor("SELECT generate_series(1, 10)")).read(1));
    await assert.rejects(gate.transaction(token, work), { code: "invalid", message: /cursor/ });
    assert.ok(!(await isWritten()));
  });

  test("postgres3: a callback that throws with a cursor open ends", async (t) => {
    const { gate, token } = await open(t, "postgres3");
    const work = (tx) => tx`SELECT generate_series(1, 10)`.cursor()[Symbol.asyncIterator]().next().then(() => Promise.reject(failure));
    await assert.rejects(gate.transaction(token, work), isFailure);
  });
});

for (const row of ["drizzle", "knex", "sequelize", "postgres3"]) {
  test(`${row}: a pool that is ending does not hide a commit`, async (t) => {
    const { orm, gate, token, write, isWritten, close } = await open(t, row);
    await gate.transaction(token, (tx) => write(tx).then(() => void (row === "postgres3" ? orm.db.end() : close())));
    assert.ok(await isWritten());
  });
}

for (const row of ["drizzle", "knex", "prisma"]) {
  test(`${row}: data that reads like a lost connection is an ordinary error`, async (t) => {
    const { orm, gate, token, write, isWritten } = await open(t, row);
    await pool.query("INSERT INTO plain VALUES ('Connection terminated') ON CONFLICT DO NOTHING");
    await gate.transaction(token, async (tx) => {
      await orm.sql(tx, "SAVEPOINT s");
      await assert.rejects(async () => await orm.write(tx, "plain", "Connection terminated"));
      await orm.sql(tx, "ROLLBACK TO s");
      await write(tx);
    });
    assert.ok(await isWritten());
  });
}

// The ROLLBACK waited behind the cursor forever.
test("a callback that throws with a cursor or stream open rolls back", async (t) => {
  const rows = "SELECT generate_series(1, 1000000)";
  for (const start of [
    (tx) => tx.query(new Cursor(rows)).read(1),
    (tx) => [tx.query(new Cursor(rows)), tx.query(new Cursor(rows))],
    (tx) => tx.query(new QueryStream(rows))[Symbol.asyncIterator]().next(),
    (tx) => tx.query(copyStreams.from("COPY plain FROM STDIN")),
    (tx) => tx.query(copyStreams.to(`COPY (${rows}) TO STDOUT`)),
  ]) {
    const { gate, token, write } = await open(t, "pg");
    await assert.rejects(gate.transaction(token, (tx) => write(tx).then(() => start(tx)).then(() => Promise.reject(failure))), isFailure);
    await gate.transaction(token, write);
  }
});

test("sequelize: the gate leaves the cursor of the connection's next user alone", async (t) => {
  const { orm, gate, token } = await open(t, "sequelize");
  let connection, cursor;
  const work = async (tx) => {
    await tx.rollback();
    connection = await orm.db.connectionManager.getConnection();
    cursor = connection.query(new Cursor("SELECT generate_series(1, 2)"));
    throw failure;
  };
  await assert.rejects(gate.transaction(token, work), isFailure);
  const rows = await cursor.read(3);
  orm.db.connectionManager.releaseConnection(connection);
  assert.equal(rows.length, 2);
});

test("kysely: plugins that rewrite results do not break the gate", async (t) => {
  const { CamelCasePlugin, ParseJSONResultsPlugin } = load("kysely");
  const { gate, client, id, write, isWritten } = await open(t, "kysely", { plugins: [new ParseJSONResultsPlugin(), new CamelCasePlugin()] });
  await client.withLock(id, { arm: [gate] }, (grant) => gate.transaction(grant, write));
  assert.ok(await isWritten());
});

test("the page's gates pass their options on", async (t) => {
  const options = {
    kysely: "serializable",
    knex: { isolationLevel: "serializable" },
    postgres3: "isolation level serializable",
    postgres4: "isolation level serializable",
    prisma: { isolationLevel: "Serializable" },
    sequelize: { isolationLevel: "SERIALIZABLE" },
    typeorm: "SERIALIZABLE",
  };
  for (const [row, option] of Object.entries(options)) {
    const { orm, gate, token } = await open(t, row);
    await gate.transaction(token, (tx) => orm.sql(tx, "SELECT 1 / (current_setting('transaction_isolation') = 'serializable')::int"), option);
  }
});

test("typeorm: a fenced block reads past the query cache", async (t) => {
  const { orm, gate, token, id } = await open(t, "typeorm", { connections: 2, cache: { alwaysEnabled: true, duration: 10 * patienceMs } });
  await orm.transaction(({ queryRunner }) => orm.db.queryResultCache.synchronize(queryRunner));
  const counts = async (manager) => [(await manager.findBy("plain", { id })).length, await manager.getRepository("plain").countBy({ id })];
  await counts(orm.db.manager);
  await pool.query("INSERT INTO plain VALUES ($1)", [id]);
  assert.deepEqual(await gate.transaction(token, counts), [1, 1]);
  assert.deepEqual(await gate.transaction(token, (tx) => tx.transaction(counts)), [1, 1]);
  assert.deepEqual(await counts(orm.db.manager), [0, 0]);
});

for (const row of ["drizzle", "drizzle-postgres3"]) {
  test(`${row}: a fenced block reads past the query cache, and invalidates it`, async (t) => {
    const entries = new Map();
    const cache = { strategy: () => "all", get: (key) => entries.get(key), put: (key, rows) => entries.set(key, rows), onMutate: () => entries.clear() };
    const { orm, gate, token, id } = await open(t, row, { cache });
    const { pgTable, text } = load("drizzle-orm/pg-core");
    const sees = async (db) => (await db.select().from(pgTable("plain", { id: text() }))).some((found) => found.id === id);
    await sees(orm.db);
    await pool.query("INSERT INTO plain VALUES ($1)", [id]);
    assert.ok(await gate.transaction(token, sees));
    assert.ok(await gate.transaction(token, (tx) => tx.transaction(sees)));
    assert.ok(!(await sees(orm.db)));
    await gate.transaction(token, (tx) => orm.write(tx, "plain", `${id} again`));
    assert.ok(await sees(orm.db));
  });
}

test("a read-only block runs on the primary, and is refused on a replica", async (t) => {
  const knex = await open(t, "knex");
  assert.equal(await knex.gate.transaction(knex.token, () => "read", { readOnly: true }), "read");
  const replica = await postgres.startReplica();
  const at = (url) => ({ host: new URL(url).hostname, port: new URL(url).port, username: "postgres" });
  const { gate, token, write } = await open(t, "sequelize", { replication: { write: at(postgres.tcpUrl), read: [at(replica.tcpUrl)] } });
  t.after(replica.stop);
  await gate.transaction(token, write);
  await assert.rejects(gate.transaction(token, assert.fail, { readOnly: true }), { code: "invalid", message: /replica.*readOnly/ });
});

test("a role with any name is restored for the commit", async (t) => {
  const role = pg.escapeIdentifier("it's $1? \\ :é");
  await pool.query(`CREATE ROLE ${role} SUPERUSER; CREATE ROLE tenant`);
  const { orm, gate, token } = await open(t, "knex");
  await orm.db.raw(`SET ROLE ${role.replace("?", "\\?")}`);
  await gate.transaction(token, (tx) => tx.raw("SET LOCAL ROLE tenant"));
});

// OpenTelemetry removes its wrapper only if that is the outermost one on the prototype.
test("carry through a function lets instrumentation be removed, and leaves no wrapper behind", async (t) => {
  const { token } = await open(t, "pg");
  const instrumented = t.mock.method(pg.Client.prototype, "query");
  await pgGate.transaction(token, (tx) => pgGate.carry((text) => tx.query(text), token));
  assert.equal(pg.Client.prototype.query, instrumented);
  assert.ok(!Object.hasOwn(pg.Client.prototype, "emit"));
});

test("a lock that is taken after BEGIN commits, unless the snapshot is older", async (t) => {
  const { client, id, write, isWritten } = await open(t, "pg");
  const outer = await client.acquire(`${id}/outer`, { arm: [pgGate] });
  const lockInside = async (isolation) => {
    let grant;
    const work = async (tx) => {
      grant = await client.acquire(id, { arm: [pgGate] });
      await pgGate.carry(tx, grant);
      await write(tx);
    };
    await pgGate.transaction(outer, work, { isolation }).finally(() => grant.release());
  };
  await assert.rejects(lockInside("repeatable read"), { code: "invalid", message: /snapshot/ });
  await lockInside("read committed");
  await outer.release();
  assert.ok(await isWritten());
});

for (const row of ["prisma", "drizzle", "knex", "sequelize", "postgres3"]) {
  test(`${row}: the install script commits or rolls back with its migration`, async (t) => {
    const { orm, token, write } = await open(t, row);
    const gate = orm.gate({ schema: row });
    const install = async (tx) => void (await orm.sql(tx, postgresInstallSql({ schema: row })));
    await assert.rejects(orm.transaction((tx) => install(tx).then(() => Promise.reject(failure))), isFailure);
    await assert.rejects(gate.arm(token), { code: "invalid", message: /holdfast gate sql install/ });
    await orm.transaction(install);
    await gate.arm(token);
    await gate.transaction(token, write);
  });
}

test("the install script refuses a schema that the installer would refuse", () => {
  for (const schema of ["", "it's", "Upper", "a".repeat(64), 1]) assert.throws(() => postgresInstallSql({ schema }), { code: "invalid" });
});

test("a job takes three round trips besides its own statement", async (t) => {
  const { client, id, write } = await open(t, "pg");
  const query = t.mock.method(pg.Client.prototype, "query");
  await client.withLock(id, { arm: [pgGate] }, (grant) => pgGate.transaction(grant, write));
  assert.equal(query.mock.callCount(), 4);
});
