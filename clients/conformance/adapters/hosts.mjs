// Runs many hosts, each with its own Node.js client. See hosts_test.go.
// Usage: node hosts.mjs
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

/**
 * @typedef {object} Command
 * @property {string} op
 * @property {number} id
 * @property {string} servers
 * @property {number} ttlMs
 * @property {string} label
 * @property {string} [gate]
 * @property {[string, ...string[]]} locks
 * @property {string} call
 * @property {number} [waitMs]
 * @property {string} sql
 */

// Resolves the built package by its own name, and pg from its node_modules.
const require = createRequire(new URL("../../node/", import.meta.url));
/** @type {typeof import("holdfast-client")} */
const holdfast = require("holdfast-client");
/** @type {typeof import("pg")} */
const pg = require("pg");

const key = "monday";
const hourMs = 3_600_000;

/**
 * @param {string} event
 * @param {number} id
 * @param {unknown} [error]
 */
function emit(event, id, error) {
  const failure = error instanceof Error ? { error: error.name.replace(/(?<=.)Error$/, ""), message: error.message } : {};
  console.log(JSON.stringify({ event, id, ...failure }));
}

/** @type {Map<string, import("pg").Pool>} */
const pools = new Map();

/** @param {string} connectionString */
function poolOf(connectionString) {
  let pool = pools.get(connectionString);
  if (!pool) {
    pool = new pg.Pool({ connectionString, max: 2, idleTimeoutMillis: 0 });
    pool.on("error", (error) => console.error(error)); // of an idle connection, when its server stops
    pools.set(connectionString, pool);
  }
  return pool;
}

/** @param {string} uri */
function openMySQLGate(uri) {
  /** @type {{ createPool(options: object): ConstructorParameters<typeof holdfast.MySQLGate>[0] }} */
  const mysql = createRequire(new URL("../../ormtest/node/", import.meta.url))("mysql2/promise");
  return new holdfast.MySQLGate(mysql.createPool({ uri, connectionLimit: 2 }));
}

/** @param {string} url */
function openGate(url) {
  if (url.startsWith("mysql")) return openMySQLGate(url);
  return url.startsWith("http") ? new holdfast.HttpGate(url) : new holdfast.PostgresGate(poolOf(url));
}

/** One client and its gate. */
class Host {
  /** @param {Command} command */
  constructor({ servers, ttlMs, label, gate, locks }) {
    this.client = new holdfast.Client({ servers, ttlMs, label });
    this.arm = gate ? [openGate(gate)] : [];
    this.locks = locks;
  }

  /** @param {Command} command */
  async call({ id, call, waitMs }) {
    const { client, arm, locks } = this;
    const [lock] = locks;
    const work = () => emit("worked", id);
    emit("calling", id);
    let ran = true;
    try {
      if (call === "job") {
        ran = await client.runOnceFor(lock, key, { waitMs, arm, skipRunning: true }, work);
      } else if (call === "election") {
        await client.lead(lock, { arm }, work);
      } else if (call === "set") {
        await client.withLocks(locks, { waitMs, arm }, work);
      } else {
        await client.withLock(lock, { waitMs, arm, oncePerMs: call === "once-per" ? hourMs : undefined }, work);
      }
      emit(ran ? "returned" : "skipped", id);
    } catch (error) {
      emit("returned", id, error);
    }
  }
}

/** @type {Map<number, Host>} */
const hosts = new Map();
for await (const line of createInterface({ input: process.stdin })) {
  /** @type {Command} */
  const command = JSON.parse(line);
  if (command.op === "open") {
    hosts.set(command.id, new Host(command));
    emit("opened", command.id);
  } else if (command.op === "call") {
    void hosts.get(command.id)?.call(command);
  } else {
    void poolOf(command.gate ?? "").query(command.sql);
  }
}
