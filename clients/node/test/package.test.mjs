// Installs the tarball outside the checkout, and uses it as docs/typescript.md says.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { build, transformSync } from "esbuild";
import { startHttpGate } from "./support/http-gate.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { packageDir, run, temporaryDirectory } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";

const page = readFileSync(join(packageDir, "../../docs/typescript.md"), "utf8");
const examples = Array.from(page.matchAll(/^```ts\n(.*?)^```$/gms), ([, code]) => code);
const [first, ...later] = examples;

const project = temporaryDirectory();
const write = (name, text) => writeFileSync(join(project, name), text);

async function install() {
  // The tarball is made of the present build, which other tests are using.
  const packed = await run("npm", ["pack", "--json", "--ignore-scripts", "--pack-destination", project], { cwd: packageDir });
  write("package.json", "{}");
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", `./${JSON.parse(packed)[0].filename}`], { cwd: project });
  mkdirSync(join(project, "node_modules/@types"));
  for (const name of ["pg", "@types/pg", "@types/node"]) symlinkSync(join(packageDir, "node_modules", name), join(project, "node_modules", name));
}

const [server, postgres] = await Promise.all([Server.start(), startPostgres(), install()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await postgres.pool.query(`
  CREATE TABLE invoice (paid boolean);
  INSERT INTO invoice VALUES (false);
  CREATE TABLE account (id int PRIMARY KEY, balance int);
  INSERT INTO account VALUES (7, 100), (9, 0)`);
await postgres.install("--table", "invoice", "--lock", "invoices");
await postgres.install("--table", "account", "--lock-template", "account/{id}");

/** Runs a script, which must exit by itself. */
function node(script, { cwd = project, env } = {}) {
  return run(process.execPath, [script], { cwd, env: { HOLDFAST_SERVER: server.address, DATABASE_URL: postgres.url, ...env } });
}

// The examples keep the gate's idle limit of 1.5 s, which a stall of a busy machine can exceed.
const patient = (code) => code.replace("new PostgresGate(pool)", "new PostgresGate(pool, { idleTimeoutMs: 120_000 })");

/** The first example with require in place of import. */
function asCommonJs(code) {
  const body = code.replace(/^import (.*) from (".*");$/gm, "const $1 = require($2);");
  return `(async () => {\n${body}})();`;
}

test("the first example runs with import and with require", async () => {
  write("first.mjs", patient(first));
  write("first.cjs", asCommonJs(patient(first)));
  for (const script of ["first.mjs", "first.cjs"]) assert.equal(await node(script), "1 paid\n");
  await server.untilFree("invoices");
});

for (const [format, source] of [["esm", first], ["cjs", asCommonJs(first)]]) {
  test(`the first example runs as a minified ${format} bundle`, async () => {
    // Only pg is installed beside the bundle.
    const cwd = temporaryDirectory();
    mkdirSync(join(cwd, "node_modules"));
    symlinkSync(join(packageDir, "node_modules/pg"), join(cwd, "node_modules/pg"));
    const outfile = join(cwd, format === "esm" ? "bundle.mjs" : "bundle.cjs");
    const stdin = { contents: patient(source), resolveDir: project };
    await build({ stdin, outfile, format, bundle: true, minify: true, platform: "node", external: ["pg"] });
    assert.equal(await node(outfile, { cwd }), "1 paid\n");
  });
}

test("import and require share their classes", async () => {
  write("same.mjs", `
    import assert from "node:assert/strict";
    import { createRequire } from "node:module";
    import * as imported from "holdfast-client";
    const required = Object.entries(createRequire(import.meta.url)("holdfast-client"));
    for (const [name, value] of required) assert.equal(imported[name], value);
    console.log(required.length);`);
  assert.ok(Number(await node("same.mjs")) > 10);
});

/** All examples as one program. The later ones continue the first, each in a block of its own. */
function program() {
  const imports = /^import .*\n/gm;
  const [setup, ending] = patient(first).split(/^(?=await pool\.end)/m);
  const blocks = later.map((code) => `{\n${code.replace(imports, "")}}\n`);
  return [...later.flatMap((code) => code.match(imports) ?? []), setup, ...blocks, ending].join("");
}

test("the examples have correct types, in both module systems", async () => {
  write("examples.mts", program());
  write("commonjs.cts", `import { Client } from "holdfast-client";\nexport const token: Promise<string> = new Client().withLock("a", (grant) => grant.token);`);
  const options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "node16", "--target", "es2022", "--lib", "es2022"];
  const tsc = join(packageDir, "node_modules/typescript/bin/tsc");
  const errors = await run(process.execPath, [tsc, ...options, "examples.mts", "commonjs.cts"], { cwd: project }).catch((error) => error.stdout || error);
  assert.equal(errors, "");
});

test("the examples run", async (t) => {
  const requests = [];
  const { url } = await startHttpGate(t, "prices", (request, response) => response.end(String(requests.push(request.url))));
  write("examples.mjs", transformSync(program(), { loader: "ts", target: "node20" }).code);
  const output = await node("examples.mjs", { env: { SHOP_URL: url } });
  assert.match(output, /^1 paid\n.*billed\n/s);
  assert.deepEqual(requests, ["/prices/7"]);
  assert.deepEqual((await postgres.pool.query("SELECT balance FROM account ORDER BY id")).rows, [{ balance: 70 }, { balance: 30 }]);
});
