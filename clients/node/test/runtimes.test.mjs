// Needs the packages of test/runtimes: internal/tools/web/install clients/node/test/runtimes
import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { packageDir, run, temporaryDirectory } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";

const cwd = join(packageDir, "test/runtimes");
assert.ok(existsSync(join(cwd, "node_modules")), `run internal/tools/web/install ${cwd}`);

const server = await Server.start();
after(() => server.stop());

const env = { HOLDFAST_SERVER: server.address, DENO_DIR: temporaryDirectory(), DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" };

/** Finds a program in the package for this platform. The install scripts, which would link it, are not run. */
function executable(scope, path) {
  const dir = join(cwd, "node_modules", scope);
  return readdirSync(dir).sort().map((name) => join(dir, name, path)).find(existsSync);
}

describe("a lock is held for longer than its TTL, and released", { concurrency: true }, () => {
  for (const [name, args] of Object.entries({
    jest: ["node_modules/jest/bin/jest.js", "--runInBand", "--no-watchman", "--transform={}", "--testRegex=jest.case.cjs"],
    vitest: ["node_modules/vitest/vitest.mjs", "run", "--no-cache"],
  })) {
    test(`in ${name} with fake timers`, async () => {
      await run(process.execPath, args, { cwd, env });
      await server.untilFree(name);
    });
  }

  for (const [name, program, ...args] of [
    ["bun", executable("@oven", "bin/bun"), "--no-install"],
    ["deno", executable("@deno", "deno"), "run", "--allow-all", "--no-lock", "--cached-only"],
  ]) {
    test(`in ${name}`, async () => {
      assert.equal(await run(program, [...args, "script.mjs", name], { cwd, env }), "done\n");
      await server.untilFree(name);
    });
  }
});
