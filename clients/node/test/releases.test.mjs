// Runs the examples of earlier releases on the present schema, with their own client and with this one.
import assert from "node:assert/strict";
import { existsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { PostgresGate } from "holdfast-client";
import { startHttpGate } from "./support/http-gate.mjs";
import { installOrms, ormDir } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { inFullTier, packageDir } from "./support/processes.mjs";
import { Project, compiled, continuedProgram, createExampleTables, examplesOf } from "./support/project.mjs";
import { buildReleasedClient, builtReleases, releasedTree, releasesSince } from "./support/releases.mjs";
import { Server } from "./support/server.mjs";

const [server, postgres] = await Promise.all([Server.start(), startPostgres(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await createExampleTables(postgres);
await postgres.install("--table", "invoice", "--lock", "invoices");
const env = { HOLDFAST_SERVER: server.address, DATABASE_URL: postgres.url };

/** Returns a release's whole programs. The first one includes the examples that continue it. */
function programsOf(tree) {
  const docs = existsSync(join(tree, "docs/clients")) ? "docs/clients" : "docs";
  const pages = [`${docs}/typescript.md`, `${docs}/typescript-orms.md`, "clients/node/README.md"].map((page) => join(tree, page));
  const commits = (code) => code.includes("gate.transaction(") && !code.includes("MySQLGate") && !code.includes("oldToken");
  const [first, ...others] = pages.filter(existsSync).flatMap(examplesOf).filter(commits);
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

const withClient = await releasesSince("2db5e9a");
const guides = await releasesSince("0409935");

for (const release of (await builtReleases()).filter((built) => withClient.includes(built))) {
  test(`the examples of release ${release} run unchanged`, async () => {
    const tree = await releasedTree(release);
    for (const client of [await buildReleasedClient(release), packageDir]) {
      const project = new Project();
      project.link(ormDir, ["@prisma/adapter-pg", "@prisma/client", "pg"]);
      symlinkSync(client, join(project.dir, "node_modules/holdfast-client"));
      const balance = async () => (await postgres.pool.query("SELECT balance FROM account WHERE id = 9")).rows[0].balance;
      const before = await balance();
      for (const program of programsOf(tree)) assert.equal(await runDespiteStalls(project, program), "1 paid\n");
      assert.equal(await balance(), before + 30);
    }
  });
}

for (const release of inFullTier ? guides : guides.slice(-1)) {
  test(`the whole guide of release ${release} runs with this client`, async (t) => {
    // The guide uses up a job's key, so each run needs a new server, and a gate in that server's domain.
    const [service, database] = await Promise.all([Server.start(), startPostgres()]);
    t.after(() => Promise.all([service.stop(), database.stop()]));
    await createExampleTables(database);
    const requests = [];
    const shop = await startHttpGate(t, "prices", (request, response) => response.end(String(requests.push(request.url))));

    const project = new Project();
    project.link(ormDir, ["@prisma/adapter-pg", "@prisma/client", "pg"]);
    symlinkSync(packageDir, join(project.dir, "node_modules/holdfast-client"));
    const tree = await releasedTree(release);
    const pages = ["clients/typescript", "clients/typescript-orms", "guides/whole-job"].map((page) => join(tree, `docs/${page}.md`));
    const examples = pages.filter(existsSync).flatMap(examplesOf);

    const settings = { HOLDFAST_SERVER: service.address, DATABASE_URL: database.url, SHOP_URL: shop.url };
    const output = await project.run("guide.mjs", compiled(continuedProgram(examples)), settings);
    assert.match(output, /^1 paid\n.*billed\n.*the primary is at 10\.0\.0\.7:8080\n/s);
    assert.deepEqual(requests, ["/prices/7"]);
    const unitTest = examples.find((code) => code.startsWith("// import.test"));
    assert.match(await project.run("import.test.mjs", unitTest), /pass 1\n.* fail 0\n/);
  });
}

test("on a released schema, the gate keeps the released limits and warns once", async (t) => {
  await postgres.installRelease("2db5e9a", "old");
  const warned = t.mock.method(process, "emitWarning", () => {});
  const limits = "SELECT current_setting('idle_in_transaction_session_timeout') AS idle, current_setting('lock_timeout') AS lock";
  for (const gate of [new PostgresGate(postgres.pool, { schema: "old" }), new PostgresGate(postgres.pool, { schema: "old" })]) {
    const { token } = await server.client(t).withLock("old", { arm: [gate] }, (grant) => grant);
    const read = () => gate.transaction(token, (tx) => tx.query(limits));
    const { rows } = await read().catch(read); // A stall can exceed the idle limit.
    assert.deepEqual(rows, [{ idle: "1500ms", lock: "3s" }]);
  }
  assert.equal(warned.mock.callCount(), 1);
  assert.match(warned.mock.calls[0].arguments[0], /earlier release.*holdfast gate sql install/);
});
