// Uses the package as an application with only PostgreSQL does: outside the checkout, and with no holdfast program.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { build } from "esbuild";
import { Cluster } from "../support/engine.mjs";
import { packageDir, run, start, until } from "../support/processes.mjs";
import { Project, examplesOf } from "../support/project.mjs";
import { releasedTree } from "../support/releases.mjs";

/** Installs the tarball with nothing beside it, not even pg. */
async function bareProject() {
  const project = new Project();
  project.write("package.json", "{}");
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", await project.pack()], { cwd: project.dir });
  return project;
}

const [cluster, bare, application] = await Promise.all([Cluster.start(), bareProject(), bareProject()]);
after(() => cluster.stop());
await cluster.sql("CREATE ROLE app LOGIN");
const PATH = "";

/** Blocks the event loop for longer than the TTL, and then ends with a lock held and the client open. */
const blocking = `
  const client = new Client({ engine: process.env.DATABASE_URL, ttlMs: 10_000 });
  client.withLock("blocked", async (grant) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12_000);
    grant.check();
    const { holders } = await client.inspect("blocked");
    console.log(holders[0].token === grant.token);
  }).then(() => client.acquire("left"));`;
const sources = { esm: `import { Client } from "holdfast-client"; ${blocking}`, cjs: `const { Client } = require("holdfast-client"); ${blocking}` };

function testFormats() {
  for (const [format, extension] of [["esm", "mjs"], ["cjs", "cjs"]]) {
    for (const isBundled of [false, true]) {
      test(`a blocked loop keeps its lock, and the script exits by itself: ${format}${isBundled ? ", bundled" : ""}`, async () => {
        const engine = await cluster.emptyEngine();
        const stdin = { contents: sources[format], resolveDir: bare.dir };
        const text = isBundled ? (await build({ stdin, format, bundle: true, minify: true, platform: "node", write: false })).outputFiles[0].text : stdin.contents;
        assert.equal(await (isBundled ? new Project() : bare).run(`app.${extension}`, text, { PATH, DATABASE_URL: engine.direct }), "true\n");
        await engine.untilFree("blocked", "left");
      });
    }
  }
}

const page = "docs/clients/typescript.md";
const fileName = /^\/\/ (\w+)\.mjs/;

function examplesByName(path) {
  const files = examplesOf(path).filter((code) => fileName.test(code));
  return new Map(files.map((code) => [fileName.exec(code)[1], code]));
}

const report = `
  import { client } from "./locks.mjs";
  const send = () => console.log("sending the report");
  console.log(await client.runOnceFor("report", "2027-01-31", { waitMs: 600_000 }, send));
  console.log(await client.runOnceFor("report", "2027-01-31", { waitMs: 600_000 }, send));`;
const pay = `
  import { PostgresGate } from "holdfast-client";
  import pg from "pg";
  import { client } from "./locks.mjs";
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
  const gate = new PostgresGate(pool);
  await client.withLock("invoices", { waitMs: 600_000, arm: [gate] }, async (grant) => {
    const result = await gate.transaction(grant, (tx) => tx.query("UPDATE invoice SET paid = true"));
    console.log(result.rowCount, "paid");
  });
  await pool.end();`;
const paid = "1 paid\n";

async function runExamples(t, project, examples) {
  const engine = await cluster.emptyEngine();
  await engine.sql("CREATE TABLE invoice (paid boolean); INSERT INTO invoice VALUES (false); GRANT UPDATE ON invoice TO app");
  const env = { PATH, OWNER_URL: engine.direct, DATABASE_URL: engine.url({ login: "app" }) };
  project.write("locks.mjs", examples.get("locks"));
  await project.run("migrate.mjs", examples.get("migrate"), env);
  assert.equal(await project.run("pay.mjs", examples.get("pay"), env), paid);

  // Each replica fires every second, and reports when a call has ended.
  const billing = examples.get("billing").replace(/cron\.schedule\([^,]+/, 'cron.schedule("* * * * * *"').replace(/\} catch|\}, \{ timezone/, 'console.log("ended");$&');
  project.write("billing.mjs", billing);
  const replicas = await Promise.all([1, 2, 3].map(() => start(process.execPath, ["billing.mjs"], /^.*ended/s, { cwd: project.dir, env })));
  t.after(() => Promise.all(replicas.map(({ stop }) => stop())));
  const days = replicas.flatMap(({ match }) => match[0].match(/billing \d{4}-\d\d-\d\d/g) ?? []);
  assert.ok(days.length > 0 && new Set(days).size === days.length, String(days));
  await until("the outcome", async () => (await engine.runs("billing")).some(({ outcome }) => outcome === "succeeded"));
}

function testPage() {
  const examples = examplesByName(page).set("pay", pay);
  application.link(packageDir, ["pg", "node-cron", "@types/pg", "@types/node"]);

  test("the page's examples have correct types", async () => {
    const files = Array.from(examples.keys(), (name) => `${name}.mts`);
    for (const [name, code] of examples) application.write(`${name}.mts`, code);
    const options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "node16", "--target", "es2022", "--lib", "es2022"];
    const tsc = join(packageDir, "node_modules/.bin/tsc");
    assert.equal(await run(process.execPath, [tsc, ...options, ...files], { cwd: application.dir, timeout: 0 }).catch((error) => error.stdout || error), "");
  });

  test("the page's client needs no set-up", async () => {
    const [project, engine] = await Promise.all([bareProject(), cluster.emptyEngine()]);
    project.write("locks.mjs", examples.get("locks"));
    assert.equal(await project.run("report.mjs", report, { PATH, DATABASE_URL: engine.direct }), "sending the report\ntrue\nfalse\n");
  });

  test("the page's examples run, as a role that cannot create tables", async (t) => {
    assert.deepEqual([...examples.keys()], ["billing", "locks", "migrate", "pay"]);
    assert.ok(examples.get("billing").trim().split("\n").length <= 15);
    await runExamples(t, application, examples);
  });

  test("the page's examples run, as the last release had them", async (t) => {
    const project = await bareProject();
    project.link(packageDir, ["pg", "node-cron"]);
    const released = examplesByName(join(await releasedTree(), page)).set("pay", pay);
    await runExamples(t, project, released);
  });
}

/** The page's job under each scheduler, whose clock starts just before a midnight of British summer time. */
function testSchedulers() {
  const billing = examplesByName(page).get("billing");
  const london = billing.replace("Europe/Berlin", "Europe/London").replace("0 3 * * *", "0 0 * * *").replace("due.cron", '"* * 0 * * *"');
  const programs = {
    "node-cron": london,
    "node-cron-3": london.replace('"node-cron"', '"node-cron-3"'),
    croner: london.replace('cron from "node-cron"', '{ Cron } from "croner"').replace("cron.schedule", "new Cron"),
  };
  const clock = `
    const shift = Date.parse("2027-03-28T22:59:59Z") - Date.now();
    const now = Date.now;
    globalThis.Date = class extends Date {
      static now = () => now() + shift;
      constructor(...args) { super(...(args.length > 0 ? args : [now() + shift])); }
    };`;
  application.link(join(packageDir, "test/runtimes"), ["node-cron-3", "croner"]);
  for (const [name, program] of Object.entries(programs)) {
    test(`the page's job has the local midnight, and survives close: ${name}`, async (t) => {
      const engine = await cluster.engine();
      const closing = program.replace(/import \{ client \}.*/, "").replace(/console\.log\("billing".*?\)/, '{ console.log("billing", grant.occurrence.toISOString()); void client.close(); }');
      const client = `import { Client } from "holdfast-client"; const client = new Client({ engine: "${engine.direct}", ttlMs: 120_000 });`;
      application.write(`${name}.mjs`, `console.error = console.log; ${clock}\n${client}\n${closing}`);
      const { match, stop } = await start(process.execPath, [`${name}.mjs`], /billing (\d\S+).*(billing failed.*){2}/s, { cwd: application.dir });
      t.after(() => stop());
      assert.equal(match[1], "2027-03-28T23:00:00.000Z");
    });
  }
}

describe("the installed package", { concurrency: true }, () => {
  testFormats();
  testPage();
  testSchedulers();

  test("it has the licence of each embedded package, in the version that the workflow audits", () => {
    const read = (...path) => readFileSync(join(...path), "utf8");
    const { packages } = JSON.parse(read(packageDir, "package-lock.json"));
    const notices = read(bare.dir, "node_modules/holdfast-client/dist/THIRD-PARTY-NOTICES.txt").split(/^==== /m).slice(1);
    const listed = new Set();
    for (const notice of notices) {
      const [name, version] = notice.split(" ");
      assert.equal(packages[`node_modules/${name}`].version, version, name);
      assert.match(notice, /Copyright.*Permission/is, name);
      listed.add(name);
    }
    // The bundle names each file that it contains.
    const embedded = read(bare.dir, "node_modules/holdfast-client/dist/library.js").matchAll(/node_modules\/((?:@[\w.-]+\/)?[\w.-]+)\//g);
    assert.deepEqual(new Set(Array.from(embedded, ([, name]) => name)), listed);
    assert.ok(listed.has("pg") && listed.has("croner"));
  });
});
