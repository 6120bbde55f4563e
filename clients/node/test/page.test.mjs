// Checks the types of every example in the TypeScript pages, and runs it. mysql-gate.test.mjs runs those for MySQL.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { startHttpGate } from "./support/http-gate.mjs";
import { installOrms, ormDir } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { packageDir, run } from "./support/processes.mjs";
import { Project, compiled, continuedProgram, createExampleTables, examplesOf, isContinuation, outputOf, patient, withoutTokens } from "./support/project.mjs";
import { Server } from "./support/server.mjs";

const [server, postgres, project] = await Promise.all([Server.start(), startPostgres(), new Project().installTarball(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await createExampleTables(postgres);
const env = { HOLDFAST_SERVER: server.address, DATABASE_URL: postgres.url };

/** What the reader has before each ORM's example, and a use of its gate that needs the right type of `tx`. */
const orms = {
  drizzle: [
    `import { sql } from "drizzle-orm"; import { drizzle } from "drizzle-orm/node-postgres"; const db = drizzle("");`,
    "(tx) => tx.setTransaction({})",
  ],
  kysely: [
    `import { type IsolationLevel, Kysely, type Transaction, sql } from "kysely"; import type pg from "pg";
    interface Database { invoice: { paid: boolean } } declare const db: Kysely<Database>, pool: pg.Pool;`,
    `(tx) => tx.updateTable("invoice").set({ paid: true }).execute()`,
  ],
  knex: [`import type { Knex } from "knex"; declare const knex: Knex;`, `(tx) => tx("invoice").update({ paid: true })`],
  sequelize: [`import type { Sequelize, Transaction, TransactionOptions } from "sequelize"; declare const sequelize: Sequelize;`, "(tx) => tx.LOCK"],
  typeorm: [`import type { DataSource, EntityManager } from "typeorm"; declare const dataSource: DataSource;`, "(tx) => tx.clear('invoice')"],
  postgres: [`import postgres from "postgres"; const sql = postgres();`, "(tx) => tx`UPDATE invoice SET paid = true`"],
};

const pages = ["clients/typescript", "clients/typescript-orms", "guides/whole-job"];
const [first, ...others] = pages.flatMap((page) => examplesOf(`docs/${page}.md`));
const prisma = others.find((code) => code.includes("new PrismaClient"));
const shownOutput = (code) => pages.map((page) => outputOf(`docs/${page}.md`, code)).join("");
const titled = (title) => others.find((code) => code.toLowerCase().startsWith(`// ${title}`));

const pgProgram = `
  import { Client, PostgresGate } from "holdfast-client";
  import pg from "pg";
  const [client, pool] = [new Client(), new pg.Pool({ connectionString: process.env.DATABASE_URL })];
  ${patient(titled("pg"))}
  await pool.end();`;

/** With either kind of pool, `tx` has mysql2's own type. */
const mysqlProgram = `
  import { drizzle } from "drizzle-orm/mysql2";
  import { createPool } from "mysql2";
  ${orms.knex[0]}
  ${titled("pay-mysql")}
  ${titled("with knex")}
  await gate.transaction("", (tx) => tx.execute<mysql.ResultSetHeader>("").then(() => drizzle(tx)), { isolation: "serializable" });
  await new MySQLGate(createPool("")).transaction("", (tx) => tx.query<mysql.RowDataPacket[]>("").then((): mysql.PoolConnection => tx));
  // @ts-expect-error A connection is not a pool.
  new MySQLGate(await mysql.createConnection(""));`;

test("the examples have correct types, in both module systems", async () => {
  const files = {
    "first.mts": first,
    "examples.mts": continuedProgram(others),
    "migration.mts": titled("migrations/"),
    "mysql.mts": mysqlProgram,
    "pg.mts": pgProgram,
    "testing.mts": titled("import.test"),
    "commonjs.cts": `import { Client } from "holdfast-client";\nexport const token: Promise<string> = new Client().withLock("a", (grant) => grant.token);`,
  };
  for (const [name, [setup, work]] of Object.entries(orms)) {
    files[`${name}.mts`] = `import { OrmGate } from "holdfast-client"; ${setup}\n${titled(name)}\nawait gate.transaction("", ${work});`;
  }
  for (const [name, text] of Object.entries(files)) project.write(name, text);
  const options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "node16", "--target", "es2022", "--lib", "es2022"];
  const tsc = join(packageDir, "node_modules/.bin/tsc");
  const errors = await run(process.execPath, [tsc, ...options, ...Object.keys(files)], { cwd: project.dir, timeout: 0 }).catch((error) => error.stdout || error);
  assert.equal(errors, "");
});

test("the table of PostgreSQL cases builds each gate with the page's lines", () => {
  for (const [row, example] of [["prisma", prisma], ...Object.keys(orms).map((name) => [name, titled(name)])]) {
    const options = /new OrmGate[^(]*(.*\n.*\n.*\n)\}\);/.exec(example)[1];
    const source = readFileSync(join(ormDir, `rows/${row}.mjs`), "utf8");
    assert.ok(source.replace(/^ +/gm, "").includes(options.replace(/^ +/gm, "")), `rows/${row}.mjs lacks:\n${options}`);
  }
});

test("the first example prints what the page shows", async () => {
  assert.equal(withoutTokens(await project.run("example.mjs", first, env)), withoutTokens(shownOutput(first)));
});

test("the examples run, and print what the pages show", async (t) => {
  const requests = [];
  const { url } = await startHttpGate(t, "prices", (request, response) => response.end(String(requests.push(request.url))));
  const output = await project.run("examples.mjs", compiled(continuedProgram(others)), { ...env, SHOP_URL: url });
  assert.equal(output, [prisma, ...others.filter(isContinuation)].map(shownOutput).join(""));
  assert.deepEqual(requests, ["/prices/7"]);
  assert.deepEqual((await postgres.pool.query("SELECT balance FROM account ORDER BY id")).rows, [{ balance: 70 }, { balance: 30 }]);
  await project.run("pg.mjs", compiled(pgProgram), env);
});

test("the page's migration installs the gate", async () => {
  await postgres.pool.query("CREATE DATABASE fresh");
  mkdirSync(join(project.dir, "migrations"));
  project.write("migrations/holdfast.mjs", compiled(titled("migrations/")));
  const script = `
    import createKnex from "knex";
    const knex = createKnex({ client: "pg", connection: process.env.DATABASE_URL });
    await knex.migrate.latest({ loadExtensions: [".mjs"] });
    await knex.raw("SELECT 'holdfast.holdfast_fence'::regproc");
    await knex.destroy();`;
  await project.run("migrate.mjs", script, { DATABASE_URL: postgres.tcpUrl.replace(/postgres$/, "fresh") });
});

test("the example of the test double passes without a server", async () => {
  assert.match(await project.run("import.test.mjs", titled("import.test")), /pass 1\n.* fail 0\n/);
});
