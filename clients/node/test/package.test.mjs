// Installs the package outside the checkout, in each way that docs/clients/typescript.md names.
import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { after, test } from "node:test";
import { build } from "esbuild";
import { installOrms } from "./support/orms.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { packageDir, run, runtimeProgram, temporaryDirectory } from "./support/processes.mjs";
import { Project, createExampleTables, examplesOf, patient, repositoryDir } from "./support/project.mjs";
import { Server } from "./support/server.mjs";

const [server, postgres, project] = await Promise.all([Server.start(), startPostgres(), new Project().installTarball(), installOrms()]);
after(() => Promise.all([server.stop(), postgres.stop()]));
await createExampleTables(postgres);

const env = { HOLDFAST_SERVER: server.address, DATABASE_URL: postgres.url };
const pageExample = examplesOf("docs/clients/typescript.md")[0];
const readmeExample = patient(examplesOf("clients/node/README.md")[0]);

/** An example with require in place of import. */
function asCommonJs(code) {
  const body = code.replace(/^import (.*) from (".*");$/gm, "const $1 = require($2);");
  return `(async () => {\n${body}})();`;
}

/** Checks that a project has the install script as a function, in both module systems, and as a file. */
async function assertShipsScript(installed) {
  const script = `
    const file = require("node:fs").readFileSync(require.resolve("holdfast-client/postgresql.sql"), "utf8");
    import("holdfast-client").then((esm) => process.stdout.write(file + esm.postgresInstallSql() + require("holdfast-client").postgresInstallSql()));`;
  assert.equal(await installed.run("script.cjs", script), readFileSync(join(packageDir, "sql/postgresql.sql"), "utf8").repeat(3));
}

// page.test.mjs runs the page's examples from the tarball.
test("the tarball has the install script", () => assertShipsScript(project));

// With the resolution "node10", which TypeScript 6 still has, it ignores the package's exports.
test("both entry points have types in a CommonJS project", async () => {
  const source = `
    import { Client } from "holdfast-client";
    import { TestService } from "holdfast-client/testing";
    export const client: Client = new TestService().client();`;
  project.write("typed.ts", source);
  const tsc = join(packageDir, "node_modules/.bin/tsc6");
  const options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "commonjs", "--target", "es2022", "--types", "node"];
  options.push("--moduleResolution", "node10", "--ignoreDeprecations", "6.0");
  assert.equal(await run(process.execPath, [tsc, ...options, "typed.ts"], { cwd: project.dir, timeout: 0 }).catch((error) => error.stdout || error), "");
});

test("a git URL installs a package that runs the page's first example", async () => {
  // The repository has the working tree's files, so that the test also covers uncommitted changes.
  const repository = temporaryDirectory();
  const filter = (path) => !/^(node_modules|dist|test|build-.*\.tmp)$/.test(relative(packageDir, path));
  cpSync(packageDir, join(repository, "clients/node"), { recursive: true, filter });
  for (const name of ["package.json", ".gitignore"]) cpSync(join(repositoryDir, name), join(repository, name));
  const git = (...args) => run("git", ["-c", "user.name=test", "-c", "user.email=test@example.invalid", ...args], { cwd: repository });
  await git("init");
  await git("add", ".");
  await git("commit", "--no-gpg-sign", "-m", "Test");

  const fromGit = await new Project().install(`git+file://${repository}`);
  assert.match(await fromGit.run("example.mjs", pageExample, env), /^holding token \d+\n$/);
  await assertShipsScript(fromGit);
  await fromGit.run("engine.mjs", pageExample.replace("new Client()", "new Client({ engine: process.env.DATABASE_URL })"), { DATABASE_URL: postgres.url });
  assert.match(readFileSync(join(fromGit.dir, "node_modules/holdfast-client/clients/node/dist/THIRD-PARTY-NOTICES.txt"), "utf8"), /==== pg /);
  await fromGit.run("testing.mjs", `import { TestService } from "holdfast-client/testing"; new TestService();`);
  assert.match(readFileSync(join(fromGit.dir, "node_modules/holdfast-client/clients/node/dist/index.d.ts"), "utf8"), /Client/);
});

test("Bun installs the tarball, and runs the page's first example", async () => {
  const bun = runtimeProgram("@oven", "bin/bun");
  const withBun = new Project();
  withBun.write("package.json", "{}");
  withBun.write("example.mjs", pageExample);
  const options = { cwd: withBun.dir, env: { ...env, BUN_INSTALL_CACHE_DIR: temporaryDirectory(), DO_NOT_TRACK: "1" } };
  await run(bun, ["add", await withBun.pack()], options);
  assert.match(await run(bun, ["--no-install", "example.mjs"], options), /^holding token \d+\n$/);
});

test("the repository's root describes the same package", () => {
  const [root, inner] = [repositoryDir, packageDir].map((dir) => readFileSync(join(dir, "package.json"), "utf8"));
  const [got, want] = [JSON.parse(root.replaceAll("clients/node/dist", "dist")), JSON.parse(inner)];
  for (const key of ["name", "version", "license", "main", "types", "typesVersions", "exports", "files", "engines", "dependencies"]) {
    assert.deepEqual(got[key], want[key], key);
  }
  for (const [name, version] of Object.entries(got.devDependencies)) assert.equal(version, want.devDependencies[name], name);
});

test("the README's example runs with import and with require", async () => {
  assert.ok(readFileSync(join(project.dir, "node_modules/holdfast-client/README.md"), "utf8").includes("new PostgresGate(pool)"));
  assert.equal(await project.run("readme.mjs", readmeExample, env), "1 paid\n");
  assert.equal(await project.run("readme.cjs", asCommonJs(readmeExample), env), "1 paid\n");
});

for (const [format, name, contents] of [["esm", "bundle.mjs", readmeExample], ["cjs", "bundle.cjs", asCommonJs(readmeExample)]]) {
  test(`the README's example runs as a minified ${format} bundle`, async () => {
    const stdin = { contents, resolveDir: project.dir };
    const { outputFiles } = await build({ stdin, format, bundle: true, minify: true, platform: "node", external: ["pg"], write: false });
    const deployed = new Project();
    deployed.link(packageDir, ["pg"]);
    assert.equal(await deployed.run(name, outputFiles[0].text, env), "1 paid\n");
  });
}

test("import and require share their classes", async () => {
  const script = `
    import assert from "node:assert/strict";
    import { createRequire } from "node:module";
    import * as imported from "holdfast-client";
    const required = Object.entries(createRequire(import.meta.url)("holdfast-client"));
    for (const [name, value] of required) assert.equal(imported[name], value);
    console.log(required.length);`;
  assert.ok(Number(await project.run("same.mjs", script)) > 10);
});
