// Blocks with several tasks. No statement may commit by itself, unless the error says so.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { after, test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { OrmGate } from "holdfast-client";
import { insertion, startMySQLDatabase, startPostgresDatabase } from "./support/databases.mjs";
import { installOrms } from "./support/orms.mjs";
import { Server } from "./support/server.mjs";

await installOrms();
const [server, postgres, mysql] = await Promise.all([Server.start(), startPostgresDatabase(), startMySQLDatabase()]);
after(() => Promise.all([server.stop(), postgres.stop(), mysql.stop()]));
await mysql.rows(`CREATE PROCEDURE insert_and_select() BEGIN ${insertion("called")}; SELECT 1; END`);

const failure = new Error("the application failed");
const isFailure = (error) => error === failure;
const mysqlLibraries = ["knex", "kysely", "drizzle", "sequelize", "typeorm", "prisma"];
let locks = 0;

async function open(t, database, library, connections = 1) {
  await database.takeIds();
  const orm = await database.open(t, library, connections);
  const token = await server.client(t).withLock(`siblings/${++locks}`, { arm: [database.gate] }, (grant) => grant.token);
  const gate = orm.gate(library === "prisma" ? {} : { pool: null });
  return { orm, token, fenced: (work) => gate.transaction(token, work), write: async (tx, id) => await orm.write(tx, "plain", id) };
}

function deferred() {
  let resolve;
  const promise = new Promise((settle) => (resolve = settle));
  return { promise, resolve };
}

const siblingIds = ["b", "c", "d", "e"];

async function inTurn(insert) {
  for (const id of siblingIds) await insert(id);
}

/** Tasks that write "b", and then go on. */
const siblings = {
  typeorm: {
    "a repository": (orm, tx) => {
      const repository = tx.getRepository("plain");
      return nextTurn().then(() => inTurn((id) => repository.insert({ id })));
    },
    "the query runner": (orm, { queryRunner }) => nextTurn().then(() => inTurn((id) => queryRunner.query(insertion(id)))),
    "the rest of a save": (orm, tx) => tx.save("plain", siblingIds.map((id) => ({ id })), { chunk: 1 }),
    "a subscriber": (orm, tx) => {
      orm.db.subscribers.push({ afterInsert: ({ manager, entity }) => entity.id === "b" && inTurn((id) => manager.query(insertion(`audit ${id}`))) });
      return tx.insert("plain", { id: "b" });
    },
    // TypeORM rolled back only to the savepoint, and the pool's next user committed the rest.
    "a nested transaction": (orm, tx) => tx.transaction((inner) => inTurn((id) => inner.insert("plain", { id }))),
  },
  prisma: {
    "a model": (orm, { plain }) => inTurn((id) => plain.create({ data: { id } })),
    // It sends a SELECT, and then an INSERT.
    "the rest of an upsert": (orm, { plain }) =>
      Promise.all([plain.create({ data: { id: "b" } }), nextTurn().then(() => plain.upsert({ where: { id: "c" }, create: { id: "c" }, update: {} }))]),
  },
  sequelize: {
    "a nested transaction": (orm, tx) => orm.db.transaction({ transaction: tx }, (inner) => inTurn((id) => orm.write(inner, "plain", id))),
  },
};

/** Each returns what the callback awaits before it throws, and a promise for the end of the test's own part. */
const moments = {
  "as it begins": () => ({ reached: () => {} }),
  async "while it waits for a row"(t, database) {
    const rival = await database.lockRows(t, "b");
    const blocked = database.untilBlocked();
    // The second question gives the ORM time to queue its ROLLBACK.
    return { reached: () => blocked, done: blocked.then(() => database.untilBlocked()).then(rival.unlock) };
  },
};

// The later writes were queued behind ROLLBACK, and committed by themselves.
function testSibling(database, library, name, task) {
  for (const [moment, prepare] of Object.entries(moments)) {
    test(`${library} on ${database.name}: ${name} writes nothing if the block fails ${moment}`, async (t) => {
      const { orm, fenced, write } = await open(t, database, library);
      const { reached, done } = await prepare(t, database);
      let sibling;
      const work = async (tx) => {
        await write(tx, "a");
        sibling = task(orm, tx).catch(() => {});
        await reached();
        throw failure;
      };
      await Promise.all([assert.rejects(fenced(work), isFailure), done]);
      await sibling;
      await orm.transaction((tx) => write(tx, "next"));
      assert.deepEqual(await database.takeIds(), ["next"]);
    });
  }
}

for (const database of [postgres, mysql]) {
  for (const [library, tasks] of Object.entries(siblings)) {
    for (const [name, task] of Object.entries(tasks)) testSibling(database, library, name, task);
  }

  test(`typeorm on ${database.name}: a task that began outside the block writes nothing during a rollback hook`, async (t) => {
    const { orm, fenced } = await open(t, database, "typeorm");
    const [repository, rolledBack] = [deferred(), deferred()];
    const outsider = Promise.all([repository.promise, rolledBack.promise]).then(([plain]) => plain.insert({ id: "late" }));
    const hook = async ({ manager }) => {
      rolledBack.resolve();
      await outsider.catch(() => {});
      await manager.insert("plain", { id: "hook" });
    };
    orm.db.subscribers.push({ afterTransactionRollback: hook });
    const work = (tx) => {
      repository.resolve(tx.getRepository("plain"));
      throw failure;
    };
    await assert.rejects(fenced(work), isFailure);
    await assert.rejects(outsider, { code: "invalid", message: /transaction has ended/ });
    assert.deepEqual(await database.takeIds(), ["hook"]);
  });

  test(`typeorm on ${database.name}: commit hooks recognize their transaction, and write`, async (t) => {
    const { orm, fenced, write } = await open(t, database, "typeorm");
    const runners = new Set();
    const hook = (id) => ({ queryRunner, manager }) => runners.has(queryRunner) && write(manager, id);
    orm.db.subscribers.push({ beforeTransactionCommit: hook("before"), afterTransactionCommit: hook("after") });
    await fenced(async (tx) => {
      await tx.transaction((inner) => write(inner, "nested"));
      await assert.rejects(tx.transaction((inner) => write(inner, "undone").then(() => Promise.reject(failure))), isFailure);
      runners.add(tx.queryRunner);
    });
    assert.deepEqual(await database.takeIds(), ["after", "before", "nested"]);
  });

  test(`typeorm on ${database.name}: a before-commit hook may wait for a task of the callback`, async (t) => {
    const { orm, fenced, write } = await open(t, database, "typeorm");
    const committing = deferred();
    let task;
    const beforeTransactionCommit = () => {
      committing.resolve();
      return task;
    };
    orm.db.subscribers.push({ beforeTransactionCommit });
    await fenced((tx) => {
      const repository = tx.getRepository("plain");
      task = committing.promise.then(() => repository.insert({ id: "audit" }));
      return write(tx, "a");
    });
    assert.deepEqual(await database.takeIds(), ["a", "audit"]);
  });

  test(`typeorm on ${database.name}: a task writes nothing after a before-commit hook has failed`, async (t) => {
    const { orm, fenced } = await open(t, database, "typeorm");
    const committing = deferred();
    let task;
    const beforeTransactionCommit = () => {
      committing.resolve();
      return Promise.reject(failure);
    };
    orm.db.subscribers.push({ beforeTransactionCommit });
    const work = (tx) => {
      const repository = tx.getRepository("plain");
      task = assert.rejects(committing.promise.then(() => inTurn((id) => repository.insert({ id }))));
    };
    await assert.rejects(fenced(work));
    await task;
    assert.deepEqual(await database.takeIds(), []);
  });

  test(`typeorm on ${database.name}: a save that was not awaited commits whole`, async (t) => {
    const { fenced } = await open(t, database, "typeorm");
    const ids = ["a", "b", "c", "d", "e"];
    const { saved } = await fenced((tx) => ({ saved: tx.getRepository("plain").save(ids.map((id) => ({ id })), { chunk: 1 }) }));
    await saved;
    assert.deepEqual(await database.takeIds(), ids);
  });

  test(`prisma on ${database.name}: extensions may use the handle, and reads keep their order and are merged`, async (t) => {
    const { orm, token } = await open(t, database, "prisma");
    let current;
    const audit = ({ args, query }) => current.guarded.deleteMany().then(() => query(args));
    const add = function (id) {
      return this.create({ data: { id } });
    };
    const db = orm.db.$extends({ query: { plain: { create: audit } }, model: { plain: { add } } });
    const query = (text, tx) => (tx ?? db).$queryRawUnsafe(text);
    const gate = new OrmGate(db.$transaction.bind(db), { query, pool: orm.pool ?? null, dialect: database === mysql ? "mysql" : "postgres" });
    const found = await gate.transaction(token, async (tx) => {
      current = tx;
      await Promise.all([tx.plain.add("a"), tx.plain.add("b")]);
      return Promise.all([tx.plain.deleteMany({ where: { id: "a" } }), ...["a", "b"].map((id) => tx.plain.findUnique({ where: { id } }))]);
    });
    assert.deepEqual(found, [{ count: 1 }, null, { id: "b" }]);
    assert.deepEqual(await database.takeIds(), ["b"]);
  });
}

/** Runs a transaction as Kysely 0.28.8 does: its ROLLBACK does not wait for the queued statements. */
function overtakingTransaction(db, work) {
  return db.connection().execute(async (tx) => {
    const connection = await tx.getExecutor().provideConnection((provided) => provided);
    const send = (sql) => connection.executeQuery({ sql, parameters: [] });
    await send("BEGIN");
    try {
      const result = await work(tx);
      await send("COMMIT");
      return result;
    } catch (error) {
      await send("ROLLBACK");
      throw error;
    }
  });
}

const kyselyWrites = {
  "plain writes": (tx, id) => tx.insertInto("plain").values({ id }).execute(),
  "writes with a WITH clause": (tx, id) => tx.with("ids", (db) => db.selectFrom("guarded").select("id")).insertInto("plain").values({ id }).execute(),
};

// The writes that were still in Kysely's queue followed ROLLBACK, and committed by themselves.
for (const [name, write] of Object.entries(kyselyWrites)) {
  test(`kysely: ROLLBACK does not overtake ${name}`, async (t) => {
    const { orm, token } = await open(t, postgres, "kysely");
    const gate = new OrmGate((work) => overtakingTransaction(orm.db, work), { query: (text, tx) => orm.sql(tx ?? orm.db, text), pool: null });
    let writes;
    const work = (tx) => {
      writes = Promise.allSettled(Array.from({ length: 200 }, (_, i) => write(tx, `row ${i}`)));
      throw failure;
    };
    await assert.rejects(gate.transaction(token, work), isFailure);
    await writes;
    assert.deepEqual(await postgres.takeIds(), []);
  });
}

/** Gives Prisma 6 the nesting of Prisma 7: a callback gets a client of its own, and a list runs on another connection. */
async function openNestingPrisma(t) {
  const { orm, token } = await open(t, postgres, "prisma", 2);
  const nest = (tx, work) => (Array.isArray(work) ? orm.db.$transaction(work) : work(tx));
  const nesting = (tx) => new Proxy(tx, { get: (_, key) => (key === "$transaction" ? (work) => nest(tx, work) : tx[key]) });
  const query = (text, tx) => (tx ?? orm.db).$queryRawUnsafe(text);
  const gate = new OrmGate((work) => orm.transaction((tx) => work(nesting(tx))), { query, pool: orm.pool });
  return { orm, gate, token };
}

// Prisma committed the list by itself, with no check.
test("prisma: a nested list of writes belongs to the block's transaction", async (t) => {
  const { orm, gate, token } = await openNestingPrisma(t);
  const work = (tx) => tx.$transaction([orm.write(tx, "plain", "a"), tx.plain.count()]);
  await assert.rejects(gate.transaction(token, (tx) => work(tx).then(() => Promise.reject(failure))), isFailure);
  assert.deepEqual(await postgres.takeIds(), []);
  assert.deepEqual(await gate.transaction(token, work), [{ id: "a" }, 1]);
  assert.deepEqual(await postgres.takeIds(), ["a"]);
});

// The client of a nested transaction was not followed, so its next statement was queued behind ROLLBACK.
test("prisma: a nested transaction writes nothing once the block has failed", async (t) => {
  const { orm, gate, token } = await openNestingPrisma(t);
  const { reached, done } = await moments["while it waits for a row"](t, postgres);
  let sibling;
  const work = async (tx) => {
    sibling = tx.$transaction((inner) => siblings.prisma["the rest of an upsert"](orm, inner)).catch(() => {});
    await reached();
    throw failure;
  };
  await Promise.all([assert.rejects(gate.transaction(token, work), isFailure), done]);
  await sibling;
  await orm.transaction((tx) => orm.write(tx, "plain", "next").then(() => {}));
  assert.deepEqual(await postgres.takeIds(), ["next"]);
});

// Prisma queued its ROLLBACK between the operation's two statements, and the second committed by itself.
test("prisma on PostgreSQL: an operation writes nothing after Prisma's timeout", async (t) => {
  const { orm, token } = await open(t, postgres, "prisma");
  const rival = await postgres.lockRows(t, "b");
  const expire = deferred();
  const work = async (tx) => {
    const operations = siblings.prisma["the rest of an upsert"](orm, tx);
    await postgres.untilBlocked();
    expire.resolve();
    await operations;
  };
  // Prisma's timer for this transaction fires on demand.
  const timeout = 7_654_321;
  const { setTimeout } = globalThis;
  const timers = t.mock.method(globalThis, "setTimeout", (callback, delay, ...args) => {
    if (delay === timeout) void expire.promise.then(callback);
    return setTimeout(callback, delay, ...args);
  });
  const unlocked = expire.promise.then(() => postgres.untilBlocked()).then(rival.unlock);
  await Promise.all([assert.rejects(orm.gate().transaction(token, work, { timeout })), unlocked]);
  timers.mock.restore();
  await orm.transaction((tx) => orm.write(tx, "plain", "next").then(() => {}));
  assert.deepEqual(await postgres.takeIds(), ["next"]);
});

// Without the pool, nothing could stop that second statement.
test("prisma on PostgreSQL: a gate without the pool is refused", async (t) => {
  const { orm, token } = await open(t, postgres, "prisma");
  await assert.rejects(orm.gate({ pool: null }).transaction(token, assert.fail), { code: "invalid", message: /pg\.Pool/ });
});

// The read waited for the writes before it, and they for their extension, as happens with a shared data loader.
test("prisma on MySQL: an extension may wait for a later read of the callback", async (t) => {
  const { orm, token } = await open(t, mysql, "prisma");
  const permitted = deferred();
  const authorize = ({ args, query }) => permitted.promise.then(() => query(args));
  const db = orm.db.$extends({ query: { plain: { create: authorize } } });
  const query = (text, tx) => (tx ?? db).$queryRawUnsafe(text);
  const gate = new OrmGate(db.$transaction.bind(db), { query, pool: null, dialect: "mysql" });
  await gate.transaction(token, (tx) => {
    const read = nextTurn().then(() => tx.guarded.count());
    return Promise.all([orm.write(tx, "plain", "a"), orm.write(tx, "plain", "b"), read.then(permitted.resolve)]);
  });
  assert.deepEqual(await mysql.takeIds(), ["a", "b"]);
});

// The writes ran one at a time, so the waits of their extension added up to Prisma's timeout.
for (const waitMs of [20, 600]) {
  test(`prisma on MySQL: writes overlap if their extension awaits ${waitMs} ms`, async (t) => {
    const { orm, token } = await open(t, mysql, "prisma");
    let running = 0;
    let most = 0;
    const audit = async ({ args, query }) => {
      most = Math.max(most, ++running);
      await sleep(waitMs);
      running--;
      return query(args);
    };
    const db = orm.db.$extends({ query: { plain: { create: audit } } });
    const query = (text, tx) => (tx ?? db).$queryRawUnsafe(text);
    const gate = new OrmGate(db.$transaction.bind(db), { query, pool: null, dialect: "mysql" });
    const ids = Array.from({ length: 1200 / waitMs + 1 }, (_, i) => `row ${i}`);
    await gate.transaction(token, (tx) => Promise.all(ids.map((id) => orm.write(tx, "plain", id))), { timeout: 600_000 });
    assert.equal((await mysql.takeIds()).length, ids.length);
    assert.ok(most > 1, "the writes never overlapped");
  });
}

/** Runs a block that writes "a" and then calls `rest`, whose write of "b" loses a deadlock. Returns the block's error. */
async function loseDeadlock(t, { fenced, write }, rest) {
  const rival = await mysql.lockRows(t, "b");
  const outcome = fenced((tx) => write(tx, "a").then(() => rest(tx))).then(() => new Error("the block succeeded"), (error) => error);
  await mysql.untilBlocked();
  await rival.insert("a");
  await rival.unlock();
  return outcome;
}

function assertPlainDeadlock(error) {
  assert.notEqual(error.code, "invalid", error.message);
  assert.match(`${error.message} ${error.cause?.message}`, /deadlock/i);
}

// The gate saw neither the deadlock nor the writes.
test("sequelize: a deadlock hides no write that CLS has added to the transaction", async (t) => {
  const block = await open(t, mysql, "sequelize");
  const { Sequelize } = block.orm.db;
  const storage = new AsyncLocalStorage();
  Sequelize.useCLS({
    run: (work) => storage.run(new Map(), work),
    bind: (work) => work,
    get: (key) => storage.getStore()?.get(key),
    set: (key, value) => storage.getStore()?.set(key, value),
  });
  t.after(() => delete Sequelize._cls);
  const write = (id) => block.write(undefined, id);
  assertPlainDeadlock(await loseDeadlock(t, block, () => write("b")));
  assert.match((await loseDeadlock(t, block, () => Promise.all(["b", "c"].map(write)))).message, /ended early/);
  assert.deepEqual(await mysql.takeIds(), ["c"]);
  await block.fenced(() => Promise.all(["a", "b"].map(write)));
  assert.deepEqual(await mysql.takeIds(), ["a", "b"]);
});

for (const library of mysqlLibraries) {
  const ways = { "its own writes": ({ write }) => write, "raw statements": ({ orm }) => async (tx, id) => await orm.sql(tx, insertion(id)) };
  // Prisma sends the operations of one turn as a batch, which ends at its first error.
  if (library === "prisma") ways["separate turns"] = ({ write }) => (tx, id) => (id === "b" ? write(tx, id) : nextTurn().then(() => write(tx, id)));
  if (library === "knex") ways.transacting = ({ orm }) => async (tx, id) => await orm.db("plain").transacting(tx).insert({ id });

  // The other writes committed, and the plain deadlock invited a retry that would repeat them.
  for (const [name, way] of Object.entries(ways)) {
    test(`${library}: a deadlock hides no partial commit of ${name}`, async (t) => {
      const block = await open(t, mysql, library);
      const error = await loseDeadlock(t, block, (tx) => Promise.all(["b", "c", "d"].map((id) => way(block)(tx, id))));
      const isPartial = (await mysql.takeIds()).length > 0;
      assert.equal(isPartial, library !== "prisma");
      if (isPartial) assert.match(error.message, /ended early, and what it committed .* stays/);
      assertPlainDeadlock(isPartial ? error.cause : error);
    });
  }

  // Its result had rows in place of a count, so it passed for a read.
  test(`${library}: a deadlock hides no write that returns rows`, async (t) => {
    const block = await open(t, mysql, library);
    const call = async (tx) => await block.orm.sql(tx, "CALL insert_and_select()");
    const error = await loseDeadlock(t, block, (tx) => Promise.all([block.write(tx, "b"), nextTurn().then(() => call(tx))]));
    const isPartial = library !== "prisma";
    assert.deepEqual(await mysql.takeIds(), isPartial ? ["called"] : []);
    if (isPartial) assert.match(error.message, /ended early/);
    assertPlainDeadlock(isPartial ? error.cause : error);
  });

  test(`${library}: a deadlock with nothing else in flight can be retried`, async (t) => {
    const block = await open(t, mysql, library);
    const { fenced, write } = block;
    assertPlainDeadlock(await loseDeadlock(t, block, (tx) => write(tx, "b")));
    await fenced((tx) => Promise.all([write(tx, "a"), write(tx, "b")]));
    assert.deepEqual(await mysql.takeIds(), ["a", "b"]);
  });

  test(`${library}: a lock timeout that leaves the transaction open is no partial commit`, async (t) => {
    const { orm, fenced, write } = await open(t, mysql, library);
    await mysql.lockRows(t, "b");
    const work = async (tx) => {
      await orm.sql(tx, "SET innodb_lock_wait_timeout = 1");
      await assert.rejects(write(tx, "b"));
      await write(tx, "c");
      throw failure;
    };
    await assert.rejects(fenced(work), isFailure);
    await orm.transaction((tx) => write(tx, "next"));
    assert.deepEqual(await mysql.rows("SELECT id FROM plain"), [{ id: "next" }]);
  });
}

// The writes that had been waiting for their turn were rejected with the first one's error.
test("prisma on MySQL: a lock timeout fails only its own write", async (t) => {
  const { orm, fenced, write } = await open(t, mysql, "prisma");
  await mysql.lockRows(t, "b");
  const outcomes = await fenced(async (tx) => {
    await orm.sql(tx, "SET innodb_lock_wait_timeout = 1");
    return Promise.allSettled([write(tx, "b"), write(tx, "c")]);
  });
  assert.deepEqual(outcomes.map(({ status }) => status), ["rejected", "fulfilled"]);
  assert.deepEqual(await mysql.rows("SELECT id FROM plain"), [{ id: "c" }]);
});

test("prisma on MySQL: no queued write commits after a lock timeout that rolls back", async (t) => {
  const database = await startMySQLDatabase("--innodb-rollback-on-timeout", "--innodb-lock-wait-timeout=1");
  try {
    const { fenced, write } = await open(t, database, "prisma");
    const rival = await database.lockRows(t, "b");
    const work = (tx) => write(tx, "a").then(() => Promise.allSettled([write(tx, "b"), write(tx, "c")]));
    const outcome = await fenced(work).catch((error) => error);
    await rival.unlock();
    assert.ok(outcome instanceof Error, "the block succeeded");
    assert.deepEqual(await database.takeIds(), []);
  } finally {
    t.after(() => database.stop()); // Hooks run in order, and Prisma must disconnect first.
  }
});

// The write was queued behind the statement with which the connection leaves its tokens.
test("knex: a statement that names its transaction is refused once the block has failed", async (t) => {
  const block = await open(t, mysql, "knex");
  let sibling;
  const error = await loseDeadlock(t, block, (tx) => {
    const victim = block.write(tx, "b");
    const leaving = victim.catch(() => once(tx, "query"));
    sibling = assert.rejects(leaving.then(() => block.orm.db("plain").transacting(tx).insert({ id: "c" })));
    return victim;
  });
  await sibling;
  assertPlainDeadlock(error);
  assert.deepEqual(await mysql.takeIds(), []);
});

// COMMIT succeeded although MySQL had rolled back.
test("typeorm: a before-commit hook that catches a deadlock is no success", async (t) => {
  const block = await open(t, mysql, "typeorm");
  block.orm.db.subscribers.push({ beforeTransactionCommit: ({ manager }) => block.write(manager, "b").catch(() => {}) });
  assert.match((await loseDeadlock(t, block, () => {})).message, /ended early/);
  assert.deepEqual(await mysql.takeIds(), []);
});

// The handle refused Sequelize's own rollback, and the connection never returned to the pool.
test("sequelize: a task that loses a deadlock after its block has failed costs no connection", async (t) => {
  const block = await open(t, mysql, "sequelize");
  const failing = deferred();
  const rival = await mysql.lockRows(t, "b");
  const work = async (tx) => {
    await block.write(tx, "a");
    await Promise.all([block.write(tx, "b"), mysql.untilBlocked().then(() => Promise.reject(failure))]).finally(failing.resolve);
  };
  const deadlocked = failing.promise.then(() => rival.insert("a")).then(rival.unlock);
  await Promise.all([assert.rejects(block.fenced(work), isFailure), deadlocked]);
  assert.equal(block.orm.db.connectionManager.pool.using, 0);
});
