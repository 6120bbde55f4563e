// Drives the Node.js client for the conformance suite. See actor_test.go.
// Usage: node adapter.mjs TTL_MS LABEL
// With HOLDFAST_TEST_DOUBLE=1 it uses the package's test double in place of a server.
// With HOLDFAST_TEST_ENGINE it keeps its locks in that PostgreSQL database.
import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, open, openSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/**
 * @typedef {import("holdfast-client").Grant} Grant
 * @typedef {import("holdfast-client").PostgresGate} PostgresGate
 * @typedef {import("holdfast-client").HttpGate} HttpGate
 * @typedef {object} Command
 * @property {string} op
 * @property {number} id
 * @property {string} lock
 * @property {string[]} [locks]
 * @property {number} [waitMs]
 * @property {boolean} [shared]
 * @property {number} [limit]
 * @property {string} [value]
 * @property {number} [lockDelayMs]
 * @property {number} [oncePerMs]
 * @property {string} [onceFor]
 * @property {number} [rememberMs]
 * @property {boolean} [retryFailed]
 * @property {boolean} [handle]
 * @property {number} [maxHoldMs]
 * @property {string[]} [arm]
 * @property {string} [operation]
 * @property {string} [sql]
 * @property {boolean} [unchecked]
 * @property {boolean} [fail]
 * @property {boolean} [exit]
 */

// Resolves the built package by its own name, and pg from its node_modules.
const require = createRequire(new URL("../../node/", import.meta.url));
/** @type {typeof import("holdfast-client")} */
const holdfast = require("holdfast-client");
/** @type {typeof import("holdfast-client/testing")} */
const { TestService } = require("holdfast-client/testing");

const clientOptions = { ttlMs: Number(process.argv[2]), label: process.argv[3] };
const graceMs = process.env.HOLDFAST_TEST_GRACE_MS ? Number(process.env.HOLDFAST_TEST_GRACE_MS) : undefined;
const double = process.env.HOLDFAST_TEST_DOUBLE === "1" ? new TestService() : undefined;
const engine = process.env.HOLDFAST_TEST_ENGINE;
const client = double?.client(clientOptions) ?? new holdfast.Client(engine ? { ...clientOptions, engine } : clientOptions);

class WorkFailedError extends Error {
  /** @override */
  name = "WorkFailedError";
}

/**
 * @param {string} event
 * @param {number} id
 * @param {unknown} [error]
 * @param {Record<string, unknown>} [more]
 */
function emit(event, id, error, more = {}) {
  if (error instanceof Error) {
    more.error = error.name === "AbortError" ? "Abandoned" : error.name.replace(/(?<=.)Error$/, "");
    more.message = error.message;
  }
  if (error instanceof holdfast.LockLostError) {
    more.detail = error.reason;
  } else if (error instanceof holdfast.RefusedError) {
    more.detail = error.kind;
  } else if (error instanceof holdfast.ClosedError) {
    more.detail = error.run?.outcome;
  } else if (error instanceof holdfast.BusyError && error.holder) {
    more.holders = [error.holder.label];
  }
  console.log(JSON.stringify({ event, id, ...more }));
}

/** @type {Map<string, PostgresGate | HttpGate>} */
const gates = new Map();

/** @param {string} url */
function openGate(url) {
  const gate = gates.get(url) ?? (url.startsWith("http") ? new holdfast.HttpGate(url) : openPostgres(url));
  gates.set(url, gate);
  return gate;
}

/** @param {string} connectionString */
function openPostgres(connectionString) {
  /** @type {typeof import("pg")} */
  const pg = require("pg");
  const pool = new pg.Pool({ connectionString, allowExitOnIdle: true });
  pool.on("error", (error) => console.error(error));
  return new holdfast.PostgresGate(pool);
}

/**
 * Returns a signal for a block's loss. Outside a job, using the grant's own would forgo the grace of a shutdown.
 * @param {Grant} grant
 * @param {string | undefined} onceFor
 */
function lossSignal(grant, onceFor) {
  if (onceFor || graceMs === undefined) return grant.signal;
  const controller = new AbortController();
  grant.onLost((error) => controller.abort(error));
  return controller.signal;
}

/** One acquire and its block, or one campaign. */
class Request {
  controller = new AbortController();
  /** @type {Grant | undefined} */
  grant;
  /** @type {((fail: boolean) => void) | undefined} */
  leave;

  /** @param {Command} command */
  constructor(command) {
    this.command = command;
    this.gates = (command.arm ?? []).map(openGate);
  }

  async hold() {
    const { id, lock, locks, handle, waitMs, shared, limit, value, lockDelayMs, oncePerMs, onceFor, rememberMs, retryFailed, maxHoldMs } = this.command;
    const options = { waitMs, arm: this.gates, signal: this.controller.signal };
    const terms = { shared, limit, value, lockDelayMs, oncePerMs, onceFor, rememberMs, retryFailed, maxHoldMs };
    try {
      if (locks) {
        await client.withLocks(locks, options, (set) => this.block(set.signal, { tokens: locks.map((name) => set.get(name).token) }));
      } else if (handle) {
        return this.keep(await client.acquire(lock, { ...options, ...terms }));
      } else {
        await client.withLock(lock, { ...options, ...terms }, (grant) => this.block(lossSignal(grant, onceFor), this.enter(grant)));
      }
      emit("released", id);
    } catch (error) {
      emit(this.leave ? "released" : "failed", id, error);
    }
  }

  async job() {
    const { id, lock, onceFor = "", waitMs, retryFailed } = this.command;
    const options = { waitMs, retryFailed, arm: this.gates, signal: this.controller.signal };
    try {
      const ran = await client.runOnceFor(lock, onceFor, options, (grant) => this.block(grant.signal, this.enter(grant)));
      emit(ran ? "released" : "skipped", id);
    } catch (error) {
      emit(this.leave ? "released" : "failed", id, error);
    }
  }

  async campaign() {
    const { id, lock, value } = this.command;
    /** @param {Grant} grant */
    const work = async (grant) => {
      emit("granted", id, undefined, this.enter(grant));
      if (await grant.waitLost()) emit("lost", id, grant.signal.reason);
    };
    this.leave = () => this.controller.abort();
    const error = await errorOf(() => client.lead(lock, work, { value, arm: this.gates, signal: this.controller.signal }));
    emit(error && !this.grant ? "failed" : "released", id, error);
  }

  /**
   * Records a grant, and returns the fields of its event.
   * @param {Grant} grant
   */
  enter(grant) {
    this.grant = grant;
    return { tokens: [grant.token], tokenNumber: String(grant.tokenNumber) };
  }

  /**
   * @param {AbortSignal} signal
   * @param {Record<string, unknown>} granted
   * @returns {Promise<void>}
   */
  block(signal, granted) {
    const stopReporting = this.announce(signal, granted);
    return new Promise((resolve, reject) => {
      this.leave = (fail) => {
        stopReporting();
        return fail ? reject(new WorkFailedError()) : resolve();
      };
    });
  }

  /**
   * Keeps a handle. Only `this.grant` refers to it, so that it can be dropped.
   * @param {Grant} grant
   */
  keep(grant) {
    const stopReporting = this.announce(grant.signal, this.enter(grant));
    this.leave = async (failed) => {
      stopReporting();
      const error = await errorOf(() => this.grant?.release({ failed }));
      emit("released", this.command.id, error ?? (failed ? new WorkFailedError() : undefined));
    };
  }

  /**
   * Emits "granted", and later "lost". The result stops that, because a release aborts the signal too.
   * @param {AbortSignal} signal
   * @param {Record<string, unknown>} granted
   */
  announce(signal, granted) {
    const { id } = this.command;
    const report = () => emit("lost", id, signal.reason);
    signal.addEventListener("abort", report);
    emit("granted", id, undefined, granted);
    return () => signal.removeEventListener("abort", report);
  }

  async drop() {
    this.grant = undefined;
    setFlagsFromString("--expose-gc");
    for (let round = 0; round < 3; round++) {
      await sleep(10);
      runInNewContext("gc")();
    }
    emit("dropped", this.command.id);
  }

  /** @param {Command} command */
  async serve({ op, id, operation, sql = "", unchecked, exit, fail = false }) {
    const { grant, gates: [gate] } = this;
    if (op === "abandon") {
      this.controller.abort();
    } else if (exit) {
      process.exit(0);
    } else if (op === "release") {
      this.leave?.(fail);
    } else if (op === "await" && grant) {
      await grant.waitLost();
      emit("awaited", id, await errorOf(() => grant.check()));
    } else if (op === "lose" && grant && double) {
      double.lose(grant);
    } else if (op === "check" && grant) {
      const error = await errorOf(() => grant.check());
      const key = operation && grant.idempotencyKey(operation);
      emit("checked", id, error, { remainingMs: grant.remainingMs(), contended: grant.contended, key });
    } else if (op === "write" && grant && gate instanceof holdfast.PostgresGate) {
      emit("written", id, await errorOf(() => gate.transaction(unchecked ? grant.token : grant, (tx) => tx.query(sql))));
    } else {
      throw new Error(`request ${id} cannot serve ${op}`);
    }
  }
}

/**
 * @param {() => unknown} action
 * @returns {Promise<unknown>} what it throws, if anything
 */
async function errorOf(action) {
  try {
    await action();
    return undefined;
  } catch (error) {
    return error;
  }
}

/** @param {Command} command */
async function inspect({ id, lock }) {
  try {
    const { holders, value = "", waiters } = await client.inspect(lock);
    emit("inspected", id, undefined, { holders: holders.map(({ label }) => label), tokens: holders.map(({ token }) => token), value, waiters });
  } catch (error) {
    emit("inspected", id, error);
  }
}

/**
 * Occupies all threads of libuv's pool. Opening a named pipe for reading blocks until it has a writer.
 * @param {Command} command
 */
async function hog({ id, waitMs }) {
  const dir = mkdtempSync(join(tmpdir(), "holdfast-hog-"));
  const pipe = join(dir, "pipe");
  execFileSync("mkfifo", [pipe]);
  const threads = Number(process.env.UV_THREADPOOL_SIZE ?? 4);
  const readers = Array.from({ length: threads }, () => new Promise((resolve) => open(pipe, "r", (_, fd) => resolve(fd))));
  emit("hogged", id);
  await sleep(waitMs, undefined, { signal: exiting.signal }).catch(() => {});
  const writer = openSync(pipe, constants.O_RDWR);
  for (const fd of [...(await Promise.all(readers)), writer]) closeSync(fd);
  rmSync(dir, { recursive: true });
}

const exiting = new AbortController();
/** @type {Map<number, Request>} */
const requests = new Map();
emit("ready", 0);
for await (const line of createInterface({ input: process.stdin })) {
  /** @type {Command} */
  const command = JSON.parse(line);
  if (command.op === "acquire" || command.op === "job" || command.op === "campaign") {
    const request = new Request(command);
    requests.set(command.id, request);
    void (command.op === "acquire" ? request.hold() : request[command.op]());
  } else if (command.op === "drop") {
    void requests.get(command.id)?.drop();
  } else if (command.op === "inspect") {
    void inspect(command);
  } else if (command.op === "hog") {
    void hog(command);
  } else if (command.op === "shutdown") {
    void client.close({ graceMs }).then(() => emit("closed", command.id));
  } else if (command.op === "close") {
    exiting.abort();
    // The blocks of this adapter end only on command, so waiting for them would gain nothing.
    await client.close({ graceMs: 0 });
  } else {
    void requests.get(command.id)?.serve(command);
  }
}
exiting.abort();
