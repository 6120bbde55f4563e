import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** Only a failing test waits this long. */
export const patienceMs = 120_000;
export const inFullTier = process.env.HOLDFAST_TEST_TIER !== "required";
export const packageDir = fileURLToPath(new URL("../..", import.meta.url));

const children = new Map();
const directories = [];

process.on("exit", () => {
  for (const [child, signal] of children) child.kill(signal);
  for (const dir of directories) rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

// The developer's own settings must not reach the tests.
for (const name of Object.keys(process.env)) {
  if (/^(HOLDFAST_(?!TEST_)|PG|npm_)/.test(name)) delete process.env[name];
}

/** Creates a directory that is removed at exit. A server's data belongs in memory, where a busy disk cannot delay it. */
export function temporaryDirectory({ inMemory = false } = {}) {
  const parent = inMemory && existsSync("/dev/shm") ? "/dev/shm" : tmpdir();
  directories.push(mkdtempSync(join(parent, "holdfast-node-")));
  return directories.at(-1);
}

/** Runs a program to its end, and returns its output. */
export async function run(program, args, options = {}) {
  const { stdout } = await promisify(execFile)(program, args, { timeout: patienceMs, ...options, env: { ...process.env, ...options.env } });
  return stdout;
}

/** Finds Bun or Deno in its package for this platform. The install scripts, which would link it, are not run. */
export function runtimeProgram(scope, path) {
  const dir = join(packageDir, "test/runtimes/node_modules", scope);
  return readdirSync(dir).sort().map((name) => join(dir, name, path)).find(existsSync);
}

/** Runs an ES module in a process of its own, with the package's exports in scope. */
export function runScript(source, env) {
  const script = `import * as holdfast from "holdfast-client"; const { Client } = holdfast; ${source}`;
  return run(process.execPath, ["--input-type=module", "-e", script], { cwd: packageDir, env });
}

/** Starts a server, and waits for output that matches `ready`. */
export async function start(program, args, ready, { stopSignal = "SIGKILL", ...options } = {}) {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"], ...options });
  children.set(child, stopSignal);
  const exited = once(child, "exit").finally(() => children.delete(child));
  let output = "";
  const match = await new Promise((resolve, reject) => {
    const read = (chunk) => {
      output += chunk;
      if (ready.test(output)) resolve(ready.exec(output));
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    exited.then(() => reject(new Error(`${program} exited:\n${output}`)), reject);
  });
  const stop = async () => {
    child.kill(stopSignal);
    await exited;
  };
  return { match, child, stop };
}

/** Starts a server on a free loopback port, and returns its address. */
export async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${server.address().port}`;
}

/** Returns a loopback address on which nothing listens. Another address than 127.0.0.1 keeps other tests from taking it. */
export function unusedAddress() {
  return freePortOf(process.platform === "linux" ? "127.0.0.2" : "127.0.0.1");
}

let exclusiveHosts = 0;

/** Like `unusedAddress`, for many tests that run side by side. On Linux each gets its own host, so that none can get another's port. */
export function exclusiveAddress() {
  if (process.platform !== "linux") return unusedAddress();
  return freePortOf(`127.${1 + ((process.pid >> 8) % 250)}.${process.pid % 256}.${1 + (exclusiveHosts++ % 250)}`);
}

async function freePortOf(host) {
  const server = createServer();
  await once(server.listen(0, host), "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return `${host}:${port}`;
}

/** Polls until `condition` returns something truthy, and returns that. */
export async function until(what, condition) {
  for (const deadline = Date.now() + patienceMs; Date.now() < deadline; await sleep(25)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Blocks the event loop without using the processor. */
export function block(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Blocks the event loop until `condition` holds. */
export function blockUntil(what, condition) {
  for (const deadline = Date.now() + patienceMs; !condition(); block(100)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`);
  }
}

/** Sends SIGSTOP or SIGKILL, and blocks until it has taken effect. Until then, the process can still answer a call. */
export function halt(pid, signal) {
  process.kill(pid, signal);
  blockUntil(`process ${pid} to halt`, () => {
    try {
      return readdirSync(`/proc/${pid}/task`).every((thread) => /\) [TZ] /.test(readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8")));
    } catch {
      return !existsSync(`/proc/${pid}`);
    }
  });
}
