import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { engineInstallSql } from "holdfast-client";
import pg from "pg";
import { findProgram, serverOptions, startPostgres } from "./postgres.mjs";
import { start, unusedAddress } from "./processes.mjs";
import { Backend } from "./server.mjs";

/** The ways in which a client reaches PostgreSQL. */
export const routes = ["direct", "pooled"];
export const requests = "holdfast.holdfast_request";

/** Runs statements on a connection of their own, and returns the first column of the last. */
export async function sql(url, text, ...values) {
  const connection = new pg.Client(url).on("error", () => {});
  await connection.connect();
  try {
    const results = [await connection.query({ text, values, rowMode: "array" })].flat();
    return results.at(-1).rows.map(([value]) => value);
  } finally {
    await connection.end();
  }
}

/** Starts a PgBouncer that gives consecutive transactions different sessions. */
export async function startPooler(upstream, poolSize = 5) {
  const [options, address] = [await serverOptions(), await unusedAddress()];
  const [[host, port], [upstreamHost, upstreamPort]] = [address.split(":"), upstream.split(":")];
  const lines = [
    "[databases]",
    `* = host=${upstreamHost} port=${upstreamPort}`,
    "[pgbouncer]",
    `listen_addr = ${host}`,
    `listen_port = ${port}`,
    "unix_socket_dir =",
    "auth_type = trust",
    "auth_file = users",
    "pool_mode = transaction",
    `default_pool_size = ${poolSize}`,
    "server_round_robin = 1",
    "server_login_retry = 0",
  ];
  writeFileSync(join(options.cwd, "users"), '"postgres" ""\n"app" ""\n');
  writeFileSync(join(options.cwd, "ini"), `${lines.join("\n")}\n`);
  const { stop } = await start(findProgram("pgbouncer"), ["ini"], /process up/, options);
  return { address, stop };
}

/** A PostgreSQL server with a PgBouncer before it. */
export class Cluster {
  #databases = 0;
  #template;

  static async start(...settings) {
    const postgres = await startPostgres("max_connections=200", ...settings);
    const { server } = postgres;
    return Object.assign(new Cluster(), { postgres, server, pooler: await startPooler(server.address) });
  }

  sql(text, ...values) {
    return sql(this.server.tcpUrl, text, ...values);
  }

  /** Returns a new database with the engine and the gate. */
  async engine(route = "direct") {
    this.#template ??= this.emptyEngine().then(async (engine) => {
      await engine.sql(engineInstallSql({ jobRoles: ["postgres"] }));
      return engine.database;
    });
    return this.emptyEngine(route, await this.#template);
  }

  async emptyEngine(route = "direct", template = "template0") {
    const database = `locks${this.#databases++}`;
    await this.sql(`CREATE DATABASE ${database} TEMPLATE ${template}`);
    return new Engine(database, this.server.address, route === "pooled" ? this.pooler.address : this.server.address);
  }

  async stop() {
    await this.pooler.stop();
    await this.postgres.stop();
  }
}

/** One database of a cluster. Clients connect to `address`, and the test itself to `direct`. */
class Engine extends Backend {
  constructor(database, serverAddress, address) {
    super();
    Object.assign(this, { database, address, direct: `postgres://postgres@${serverAddress}/${database}` });
  }

  url({ address = this.address, login = "postgres", query = "" } = {}) {
    return `postgres://${login}@${address}/${this.database}${query && `?${query}`}`;
  }

  get options() {
    return { engine: this.url() };
  }

  get flags() {
    return ["--engine", this.direct];
  }

  sql(text, ...values) {
    return sql(this.direct, text, ...values);
  }

  /** Returns a connection that is closed after the test. */
  async connect(t) {
    const connection = new pg.Client(this.direct).on("error", () => {});
    await connection.connect();
    t.after(() => connection.end());
    return connection;
  }

  /** Selects something for each of the engine's sessions in the server. PgBouncer's idle ones keep the name too. */
  backends(select = "pid", where = "true") {
    const isOurs = "datname = current_database() AND starts_with(application_name, 'holdfast engine')";
    return this.sql(`SELECT ${select} FROM pg_stat_activity WHERE ${isOurs} AND ${where}`);
  }

  /** Describes a lock in the fields of a server. */
  async lock(name) {
    const rows = await this.sql(
      `SELECT json_build_object('sessionId', session, 'label', label, 'tokenNumber', number::text,
        'token', token_prefix || lock)
      FROM ${requests} JOIN holdfast.holdfast_session ON id = session
      WHERE lock = $1 AND state <> 'freed' AND ended IS NULL ORDER BY ticket`,
      name,
    );
    const holders = rows.filter(({ tokenNumber }) => tokenNumber !== null);
    const queue = rows.filter(({ tokenNumber }) => tokenNumber === null);
    return { holders, queue, waiters: queue.length };
  }

  runs(name) {
    return this.sql("SELECT json_build_object('outcome', outcome) FROM holdfast.holdfast_runs WHERE lock = $1 ORDER BY number DESC", name);
  }

  sessions(label) {
    return this.sql("SELECT id FROM holdfast.holdfast_session WHERE label = $1 AND ended IS NULL", label);
  }

  async revoke(name, { now = false } = {}) {
    const [holder] = (await this.lock(name)).holders;
    await this.sql("SELECT holdfast.holdfast_revoke($1, $2, 'ann', $3)", name, holder.tokenNumber, now);
  }

  async expel(sessionId) {
    await this.sql("SELECT holdfast.holdfast_end($1)", sessionId);
  }
}
