// Runs the examples of the last release with its own client and with this one, and this client on the gates of all releases.
import assert from "node:assert/strict";
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { OrmGate, PostgresGate, postgresInstallSql } from "holdfast-client";
import pg from "pg";
import { startHttpGate } from "./support/http-gate.mjs";
import { installOrms, ormDir } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { packageDir } from "./support/processes.mjs";
import { Project, compiled, continuedProgram, createExampleTables, examplesOf } from "./support/project.mjs";
import { buildReleasedClient, nameOf, recorded, releasedTree } from "./support/releases.mjs";
import { Server } from "./support/server.mjs";

const [server, postgres] = await Promise.all([Server.start(), startPostgres(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await createExampleTables(postgres);
await postgres.install("--table", "invoice", "--lock", "invoices");
const env = { HOLDFAST_SERVER: server.address, DATABASE_URL: postgres.url };

/** Returns a release's whole programs. The first one includes the examples that continue it. */
function programsOf(tree) {
  const pages = ["docs/clients/typescript.md", "docs/clients/typescript-orms.md", "clients/node/README.md"].map((page) => join(tree, page));
  const commits = (code) => code.includes("gate.transaction(") && !code.includes("MySQLGate") && !code.includes("oldToken");
  const [first, ...others] = pages.flatMap(examplesOf).filter(commits);
  const isWhole = (code) => code.includes("pool.end()");
  const blocks = others.filter((code) => !isWhole(code)).map((code) => `{\nconst { PostgresGate } = await import("holdfast-client");\n${code}}\n`);
  return [first.replace(/^(?=await pool\.end)/m, () => blocks.join("")), ...others.filter(isWhole)];
}

/** The examples keep their released time limits, which a stall of a busy machine can exceed. */
async function runDespiteStalls(project, program) {
  for (let attempts = 1; ; attempts++) {
    try {
      return await project.run("example.mjs", program, env);
    } catch (error) {
      if (attempts === 5 || !/idle for|P2028/.test(error.stderr)) throw error;
    }
  }
}

test("the examples of the last release run unchanged", async () => {
  const tree = await releasedTree();
  for (const client of [await buildReleasedClient(), packageDir]) {
    const project = new Project();
    project.link(ormDir, ["@prisma/adapter-pg", "@prisma/client", "pg"]);
    symlinkSync(client, join(project.dir, "node_modules/holdfast-client"));
    const balance = async () => (await postgres.pool.query("SELECT balance FROM account WHERE id = 9")).rows[0].balance;
    const before = await balance();
    for (const program of programsOf(tree)) assert.equal(await runDespiteStalls(project, program), "1 paid\n");
    assert.equal(await balance(), before + 30);
  }
});

test("the whole guide of the last release runs with this client", async (t) => {
  // The guide uses up a job's key, so each run needs a new server, and a gate in that server's domain.
  const [service, database] = await Promise.all([Server.start(), startPostgres()]);
  t.after(() => Promise.all([service.stop(), database.stop()]));
  await createExampleTables(database);
  const requests = [];
  const shop = await startHttpGate(t, "prices", (request, response) => response.end(String(requests.push(request.url))));

  const project = new Project();
  project.link(ormDir, ["@prisma/adapter-pg", "@prisma/client", "pg"]);
  symlinkSync(packageDir, join(project.dir, "node_modules/holdfast-client"));
  const tree = await releasedTree();
  const pages = ["clients/typescript", "clients/typescript-orms", "guides/whole-job"].map((page) => join(tree, `docs/${page}.md`));
  const examples = pages.flatMap(examplesOf);

  const settings = { HOLDFAST_SERVER: service.address, DATABASE_URL: database.url, SHOP_URL: shop.url };
  const output = await project.run("guide.mjs", compiled(continuedProgram(examples)), settings);
  assert.match(output, /^1 paid\n.*billed\n.*the primary is at 10\.0\.0\.7:8080\n/s);
  assert.deepEqual(requests, ["/prices/7"]);
  const unitTest = examples.find((code) => code.startsWith("// import.test"));
  assert.match(await project.run("import.test.mjs", unitTest), /pass 1\n.* fail 0\n/);
});

for (const [index, installer] of (await recorded(/^installer\.sql$/)).entries()) {
  const isRefused = index < 4; // The fifth release is 0.5.0.
  test(`the gate of ${nameOf(installer)} ${isRefused ? "is refused until it is installed again" : "works as it is"}`, async (t) => {
    await postgres.pool.query(`CREATE DATABASE gate${index}`);
    const pool = new pg.Pool({ connectionString: postgres.tcpUrl.replace(/postgres$/, `gate${index}`) });
    t.after(() => pool.end());
    await pool.query("CREATE TABLE guarded (id int)");
    await pool.query(readFileSync(installer, "utf8"));
    const functions = async () => (await pool.query("SELECT xmin FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace ORDER BY oid")).rows;
    const before = await functions();
    const gates = [new PostgresGate(pool), ormGateOf(pool)];
    const grant = await server.client(t).acquire("placeholder-lock");
    if (isRefused) {
      await requireRefusals(gates, pool, grant);
      assert.deepEqual(await functions(), before);
      await pool.query(postgresInstallSql());
    }
    for (const gate of gates) {
      await gate.arm(grant);
      await gate.transaction(grant, (tx) => tx.query("INSERT INTO guarded VALUES (1)"));
    }
    assert.equal((await pool.query("TABLE guarded")).rowCount, 2);
    if (!isRefused) assert.deepEqual(await functions(), before);
    await grant.release();
  });
}

function ormGateOf(pool) {
  const transaction = async (work) => {
    const tx = await pool.connect();
    try {
      await tx.query("BEGIN");
      await work(tx);
      await tx.query("COMMIT");
    } finally {
      tx.release(true);
    }
  };
  return new OrmGate(transaction, { pool, query: (sql, tx) => (tx ?? pool).query(sql) });
}

async function requireRefusals(gates, pool, grant) {
  const refusal = { code: "invalid", message: /holdfast gate sql install/ };
  for (const gate of gates) {
    await assert.rejects(gate.arm(grant), refusal);
    await assert.rejects(gate.transaction(grant, assert.fail), refusal);
  }
  const connection = await pool.connect();
  await assert.rejects(gates[0].join(connection, grant), refusal);
  connection.release();
  assert.equal((await pool.query("TABLE holdfast.holdfast_gate_mark")).rowCount, 0);
}

// Its commit raised the mark, so an unarmed holder could overwrite a late write.
test("a lock template needs a current gate, and arming", async (t) => {
  await postgres.pool.query("CREATE TABLE wallet (id int PRIMARY KEY, n int); INSERT INTO wallet VALUES (7, 0)");
  const installer = (await recorded(/^installer\.sql$/)).find((path) => nameOf(path).startsWith("974a51a5/"));
  await postgres.pool.query("CREATE TABLE guarded (id int)");
  await postgres.pool.query(readFileSync(installer, "utf8").replaceAll('"holdfast"', '"older"'));
  await postgres.pool.query("SELECT older.holdfast_guard_rows('wallet', NULL, 'wallet/%s', 'id')");
  const client = server.client(t);
  const gate = new PostgresGate(postgres.pool, { schema: "older" });
  const pay = (fenced) => gate.transaction(fenced, (tx) => tx.query("UPDATE wallet SET n = n + 1"));
  await client.withLock("plain", { arm: [gate] }, (grant) => gate.transaction(grant, () => {}));
  const outdated = { code: "invalid", message: /outdated.*gate sql install/ };
  await assert.rejects(client.acquire("wallet/7", { arm: [gate] }), outdated);
  await assert.rejects(client.withLock("wallet/7", pay), outdated);

  await postgres.pool.query(postgresInstallSql({ schema: "older" }));
  const older = await client.withLock("wallet/7", { arm: [gate] }, (grant) => pay(grant).then(() => grant.token));
  await assert.rejects(client.withLock("wallet/7", pay), { kind: "unarmed" });
  await assert.rejects(pay(older), { kind: "stale" });
  assert.deepEqual((await postgres.pool.query("SELECT n FROM wallet")).rows, [{ n: 1 }]);
});
