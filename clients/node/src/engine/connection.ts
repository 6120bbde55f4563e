// This is the only file that knows the driver, which the build embeds in the worker.
import { Socket } from "node:net";
import { type ConnectionOptions, checkServerIdentity } from "node:tls";
import type { Client, QueryResult } from "pg";
import { stringProperty } from "../errors.js";
import { CallError, noAnswer } from "../rpc/call-error.js";
import { startTimeout } from "../timers.js";
import type { EngineAddress, TlsSettings } from "./address.js";
import { classify, lacksTls } from "./errors.js";
import type { Host } from "./url.js";

const goodbyeMs = 1000;
/** After other failures, the state of the connection is unknown, or it may lead to a standby. */
const harmlessKinds = ["missing", "denied", "unavailable", "installing", "invalid"];

/** Quotes text, whatever the value of standard_conforming_strings. */
export function literal(text: string): string {
  return `E'${text.replace(/['\\]/g, "$&$&")}'`;
}

/** One connection of the worker. It runs one transaction at a time, and never reconnects. */
export class Connection {
  /** Names the database in messages. */
  readonly name: string;
  /** Whether the last transaction drew a warning. */
  warned = false;
  readonly #socket = new Socket();
  #client!: Client & { processID?: number };
  #closed = false;
  #isPrepared = false;

  private constructor({ host, port }: Host, database: string) {
    this.name = `PostgreSQL at ${host.includes(":") ? `[${host}]` : host}:${port}/${database}`;
  }

  /** Logs in to one of the address's hosts. */
  static async open(address: EngineAddress, host: Host, timeoutMs: number): Promise<Connection> {
    const connection = new Connection(host, address.database);
    const tls = host.host.startsWith("/") ? undefined : address.tls;
    try {
      await connection.#limit(timeoutMs, connection.#logIn(address, host, tls));
      return connection;
    } catch (error) {
      connection.#destroy();
      // The driver has no mode that only prefers TLS. With 28000, pg_hba.conf may allow only plain connections.
      const isOptional = tls?.mode === "prefer" || tls?.mode === "allow";
      if (isOptional && (lacksTls(error) || stringProperty(error, "code") === "28000")) return this.open({ ...address, tls: undefined }, host, timeoutMs);
      throw error instanceof CallError ? error : classify(connection.name, "login", error);
    }
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** The process ID that the login has named. A pooler invents one. */
  get pid(): number | undefined {
    return this.#client.processID;
  }

  /** Has `listener` get each notification, and "" when the connection has ended. */
  subscribe(listener: (payload: string) => void): void {
    this.#client.on("notification", ({ payload = "" }) => listener(payload));
    this.#client.on("end", () => listener(""));
  }

  /** Sends a transaction as one message, so that a paused process holds no row. It returns the JSON that is selected last. */
  async run<T>(sql: string, timeoutMs: number): Promise<T> {
    this.warned = false;
    try {
      const results: QueryResult<string[]>[] = [await this.#limit(timeoutMs, this.#client.query<string[]>({ text: sql, rowMode: "array" }))].flat();
      return parseExactly(results.at(-1)?.rows[0]?.[0] ?? "{}") as T;
    } catch (cause) {
      const error = cause instanceof CallError ? cause : classify(this.name, "statement", cause);
      if (!harmlessKinds.includes(error.kind)) this.#destroy();
      throw error;
    }
  }

  /** Runs the one query that a direct connection keeps prepared, after the statements in `prefix`. */
  async runPrepared<T>(prefix: string, query: string, argument: string, timeoutMs: number): Promise<T> {
    const preparation = this.#isPrepared ? "" : `DEALLOCATE ALL; PREPARE holdfast_calls AS ${query};`;
    this.#isPrepared = false; // A failure may precede the preparation.
    const result = await this.run<T>(`${prefix} ${preparation} EXECUTE holdfast_calls (${argument})`, timeoutMs);
    this.#isPrepared = true;
    return result;
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#limit(goodbyeMs, this.#client.end()).catch(() => this.#destroy());
  }

  async #logIn(address: EngineAddress, host: Host, tls: TlsSettings | undefined): Promise<void> {
    const { default: pg } = await import("pg"); // Clients of a server never run its code.
    const { user, database, options, applicationName, requiresChannelBinding } = address;
    const config = {
      ...host,
      user,
      database,
      options,
      application_name: applicationName,
      password: () => address.password || this.#storedPassword(address, host),
      ssl: tls ? tlsOptions(tls, host) : false,
      sslnegotiation: tls?.isDirect ? ("direct" as const) : ("postgres" as const),
      enableChannelBinding: requiresChannelBinding,
      stream: () => this.#socket,
    };
    this.#client = new pg.Client(config);
    this.#client.on("error", () => this.#destroy());
    this.#client.on("notice", () => (this.warned = true));
    await (requiresChannelBinding ? this.#connectWithBinding() : this.#client.connect());
  }

  /** The driver only prefers channel binding, and would give the password to a server without it. */
  #connectWithBinding(): Promise<void> {
    return new Promise((resolve, reject) => {
      const refuse = (): void => {
        this.#destroy();
        reject(new CallError("misconfigured", `${this.name} does not offer the channel binding that the URL requires`));
      };
      let isBound = false;
      // These listeners precede the driver's own, which it adds when it connects.
      this.#client.connection
        .on("authenticationCleartextPassword", refuse)
        .on("authenticationMD5Password", refuse)
        .on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => mechanisms.includes("SCRAM-SHA-256-PLUS") || refuse())
        .on("authenticationSASLFinal", () => (isBound = true));
      this.#client.connect().then(() => (isBound ? resolve() : refuse()), reject);
    });
  }

  async #storedPassword({ user, database, passwordFile }: EngineAddress, { host, port }: Host): Promise<string> {
    // As in libpq, the entry for localhost also serves a Unix socket.
    const login = { host: host.startsWith("/") ? "localhost" : host, port, user, database };
    const password = await findPassword(login, passwordFile);
    if (password) return password;
    const file = passwordFile ? "the file of passfile or PGPASSFILE" : "~/.pgpass";
    const places = `the URL, the option password, PGPASSWORD or ${file}, which needs the mode 0600`;
    throw new CallError("login-denied", `${this.name} wants a password: put it in ${places}`);
  }

  #limit<T>(timeoutMs: number, work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const stop = startTimeout(timeoutMs, () => reject(noAnswer(this.name, timeoutMs)));
      void work.then(resolve, reject).finally(stop);
    });
  }

  #destroy(): void {
    this.#closed = true;
    this.#socket.destroy();
  }
}

/** pgpass takes its file only from PGPASSFILE, which it reads before it returns. */
async function findPassword(login: object, file: string): Promise<string | undefined> {
  const { default: pgpass } = await import("pgpass");
  const { PGPASSFILE } = process.env;
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  process.env.PGPASSFILE = file;
  pgpass(login, resolve);
  if (PGPASSFILE === undefined) delete process.env.PGPASSFILE;
  else process.env.PGPASSFILE = PGPASSFILE;
  return promise;
}

function tlsOptions({ mode, pem }: TlsSettings, { host }: Host): ConnectionOptions {
  return {
    ...pem,
    rejectUnauthorized: pem.ca !== undefined,
    checkServerIdentity: (_, certificate) => (mode === "verify-full" ? checkServerIdentity(host, certificate) : undefined),
  };
}

/** Returns long integers as strings. Token numbers exceed 2^53, and `JSON.parse` would round them. */
function parseExactly(json: string): unknown {
  const stringOrNumber = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;
  return JSON.parse(json.replace(stringOrNumber, (token) => (/^-?\d{16,}$/.test(token) ? `"${token}"` : token)));
}
