import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { Client } from "holdfast-client";
import { packageDir, start, temporaryDirectory, until } from "./processes.mjs";

/** The holdfast executable. */
export const binary = process.env.HOLDFAST_TEST_BINARY ?? build();

function build() {
  const path = join(temporaryDirectory(), "holdfast");
  execFileSync("go", ["build", "-o", path, "./cmd/holdfast"], { cwd: join(packageDir, "../.."), stdio: "inherit" });
  return path;
}

/** What the tests of behaviour need from a server or the engine. A subclass has `options`, `flags` and `lock`. */
export class Backend {
  /** Returns a client that is closed after the test. By default its lease outlasts any stall of the machine. */
  client(t, options = {}) {
    const client = new Client({ ...this.options, ttlMs: 120_000, ...options });
    t.after(() => client.close({ graceMs: 0 }));
    return client;
  }

  /** Runs a command of the CLI, with the event loop blocked. */
  cli(...args) {
    return execFileSync(binary, [...args, ...this.flags], { encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
  }

  untilWaiters(name, count) {
    return until(`${count} waiters on ${name}`, async () => (await this.lock(name)).waiters === count);
  }

  async untilFree(...names) {
    for (const name of names) {
      await until(`${name} to be free`, async () => {
        const { holders, waiters } = await this.lock(name);
        return holders.length + waiters === 0;
      });
    }
  }
}

/** A real single-node lock service. */
export class Server extends Backend {
  static start(...flags) {
    return Server.startProgram(binary, ...flags);
  }

  static async startProgram(program, ...flags) {
    const args = ["serve", "--listen", "127.0.0.1:0", "--data", temporaryDirectory({ inMemory: true }), ...flags];
    const { match, child, stop } = await start(program, args, /serving on (127\.[\d.]+:\d+),/);
    return Object.assign(new Server(), { address: match[1], child, stop });
  }

  /** The options of a client that select it. */
  get options() {
    return { servers: this.address };
  }

  /** The same for the CLI. */
  get flags() {
    return ["--server", this.address];
  }

  async call(method, request) {
    const response = await fetch(`http://${this.address}/holdfast.v1.LockService/${method}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(request),
    });
    const body = await response.json();
    if (!response.ok && body.code !== "not_found") throw new Error(`${method}: ${body.message}`);
    return body;
  }

  async lock(name) {
    return { holders: [], waiters: 0, ...(await this.call("GetLock", { lock: name })).lock };
  }

  async runs(name) {
    return (await this.lock(name)).runs;
  }

  async sessions(label) {
    const { sessions = [] } = await this.call("ListSessions", {});
    return sessions.filter((session) => session.label === label);
  }

  async revoke(name, { now = false } = {}) {
    const [{ grant }] = (await this.lock(name)).holders;
    await this.call("RevokeGrant", { lock: name, grant, now, by: "ann" });
  }

  async expel(sessionId) {
    await this.call("ExpelSession", { sessionId });
  }
}
