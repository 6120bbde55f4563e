// Drives the Node.js client for the conformance suite. See actor_test.go.
// Usage: node adapter.mjs TTL_MS LABEL
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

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
 * @property {boolean} [retryFailed]
 * @property {number} [maxHoldMs]
 * @property {string[]} [arm]
 * @property {string} [operation]
 * @property {string} [sql]
 * @property {boolean} [unchecked]
 * @property {boolean} [fail]
 */

// Resolves the built package by its own name, and pg from its node_modules.
const require = createRequire(new URL("../../node/", import.meta.url));
/** @type {typeof import("holdfast-client")} */
const holdfast = require("holdfast-client");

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

/** One acquire and its block. */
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

  /** @param {import("holdfast-client").Client} client */
  async hold(client) {
    const { id, lock, locks, waitMs, shared, limit, value, lockDelayMs, oncePerMs, onceFor, retryFailed, maxHoldMs } = this.command;
    const options = { waitMs, arm: this.gates, signal: this.controller.signal };
    const terms = { shared, limit, value, lockDelayMs, oncePerMs, onceFor, retryFailed, maxHoldMs };
    try {
      if (locks) {
        await client.withLocks(locks, options, (set) => {
          const tokens = locks.map((name) => set.get(name).token);
          return this.block(set.signal, tokens);
        });
      } else {
        await client.withLock(lock, { ...options, ...terms }, (grant) => {
          this.grant = grant;
          return this.block(grant.signal, [grant.token]);
        });
      }
      emit("released", id);
    } catch (error) {
      emit(this.leave ? "released" : "failed", id, error);
    }
  }

  /**
   * @param {AbortSignal} signal
   * @param {string[]} tokens
   * @returns {Promise<void>}
   */
  block(signal, tokens) {
    const { id } = this.command;
    const report = () => emit("lost", id, signal.reason);
    signal.addEventListener("abort", report);
    emit("granted", id, undefined, { tokens });
    return new Promise((resolve, reject) => {
      this.leave = (fail) => {
        signal.removeEventListener("abort", report); // a release aborts it too
        return fail ? reject(new WorkFailedError()) : resolve();
      };
    });
  }

  /** @param {Command} command */
  async serve({ op, id, operation, sql = "", unchecked, fail = false }) {
    const { grant, gates: [gate] } = this;
    if (op === "abandon") {
      this.controller.abort();
    } else if (op === "release") {
      this.leave?.(fail);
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

const client = new holdfast.Client({ ttlMs: Number(process.argv[2]), label: process.argv[3] });
/** @type {Map<number, Request>} */
const requests = new Map();
emit("ready", 0);
for await (const line of createInterface({ input: process.stdin })) {
  /** @type {Command} */
  const command = JSON.parse(line);
  if (command.op === "acquire") {
    const request = new Request(command);
    requests.set(command.id, request);
    void request.hold(client);
  } else if (command.op === "close") {
    await client.close();
  } else {
    void requests.get(command.id)?.serve(command);
  }
}
