// Finds the primary among an address's hosts, and logs in to it. It runs in the worker.
import { CallError, failedAs } from "../rpc/call-error.js";
import { within } from "../timers.js";
import type { EngineAddress } from "./address.js";
import { Connection, literal } from "./connection.js";
import type { Target } from "./protocol.js";
import type { Host } from "./url.js";

const oldestVersion = 13;
const loginMs = 5000;
/** With several hosts, a silent one must not use up the lease. */
const loginAmongSeveralMs = 2000;
/** How long the password function may take: if there is no earlier password to fall back on, and if there is one. */
const firstPasswordMs = 10_000;
const laterPasswordMs = 500;

const backendId = "pid || '/' || extract(epoch FROM backend_start)";
const describe = `SET LOCAL statement_timeout = 0;
  SELECT json_build_object(
    'pid', pid,
    'backend', ${backendId},
    'version', current_setting('server_version_num')::int / 10000,
    'isStandby', pg_is_in_recovery(),
    'isReadOnly', current_setting('transaction_read_only')::boolean)::text
  FROM pg_stat_get_activity(pg_backend_pid())`;
const terminate = `SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity WHERE ${backendId} = `;

interface Description {
  readonly pid: number;
  readonly backend: string;
  readonly version: number;
  readonly isStandby: boolean;
  readonly isReadOnly: boolean;
}

/** A connection to a server that is no standby. */
export interface Login {
  readonly connection: Connection;
  /** Identifies the server's process. It is missing behind a pooler, which shares that process. */
  readonly backend: string | undefined;
  /** Why nothing can be written, if no host allows that. A role that only inspects locks needs no more. */
  readonly writeRefusal?: CallError;
}

/** Opens the connections of one target. */
export class Dialer {
  readonly #address: EngineAddress;
  readonly #askPassword: (() => Promise<string>) | undefined;
  readonly #timeoutMs: number;
  /** The last primary comes first. */
  #hosts: readonly Host[];
  #lastPassword: string | undefined;

  constructor({ address }: Target, askPassword: (() => Promise<string>) | undefined) {
    this.#address = address;
    this.#askPassword = askPassword;
    this.#hosts = address.hosts;
    this.#timeoutMs = address.connectMs ?? (address.hosts.length > 1 ? loginAmongSeveralMs : loginMs);
  }

  async dial(): Promise<Login> {
    const { password, isCurrent } = await this.#password();
    return this.#findPrimary({ ...this.#address, password }).catch((error: unknown) => {
      // An old password proves nothing about the current one.
      throw failedAs(error, "login-denied") && !isCurrent ? new CallError("unavailable", `${error.message}; the password function has not answered`) : error;
    });
  }

  /** Ends the process of an earlier login. While that waits for a standby, it does not notice that its client has gone. */
  async endBackend({ connection }: Login, backend: string): Promise<void> {
    await connection.run(terminate + literal(backend), this.#timeoutMs).catch(() => {}); // The role may lack the right.
  }

  /** The function runs on the client's event loop. If that is blocked, or the function fails, the last password may still keep the locks. */
  async #password(): Promise<{ password: string; isCurrent: boolean }> {
    if (!this.#askPassword) return { password: this.#address.password, isCurrent: true };
    const last = this.#lastPassword;
    const answer = this.#askPassword().then((password) => (this.#lastPassword = password));
    const current = await (last === undefined ? within(firstPasswordMs, answer) : within(laterPasswordMs, answer).catch(() => undefined));
    const password = current ?? last;
    if (password === undefined) throw new CallError("unavailable", `the password function did not answer within ${firstPasswordMs} ms`);
    return { password, isCurrent: current !== undefined };
  }

  async #findPrimary(address: EngineAddress): Promise<Login> {
    const failures: CallError[] = [];
    let readOnly: Login | undefined;
    for (const host of this.#hosts) {
      try {
        const { isReadOnly, ...login } = await this.#logIn(address, host);
        if (!isReadOnly) {
          readOnly?.connection.close();
          this.#hosts = [host, ...this.#hosts.filter((other) => other !== host)];
          return login;
        }
        if (readOnly) login.connection.close();
        else readOnly = login;
      } catch (error) {
        failures.push(error as CallError);
      }
    }
    // A host that is down may be the primary, so it outranks a standby and a host that is read-only.
    const outage = failures.find((error) => error.retryable);
    if (!readOnly) throw failures.find((error) => !error.retryable && error.kind !== "standby") ?? outage ?? failures[0]!;
    const advice = "name the primary, and a role without default_transaction_read_only";
    return { ...readOnly, writeRefusal: outage ?? new CallError("misconfigured", `${readOnly.connection.name} cannot be written: ${advice}`) };
  }

  async #logIn(address: EngineAddress, host: Host): Promise<Login & { isReadOnly: boolean }> {
    const connection = await Connection.open(address, host, this.#timeoutMs);
    try {
      const { pid, backend, version, isStandby, isReadOnly } = await connection.run<Description>(describe, this.#timeoutMs);
      if (version < oldestVersion) throw new CallError("invalid", `${connection.name} has version ${version}: want ${oldestVersion} or later`);
      if (isStandby) throw new CallError("standby", `${connection.name} is a standby: name the primary in the URL`);
      return { connection, backend: pid === connection.pid ? backend : undefined, isReadOnly };
    } catch (error) {
      connection.close();
      throw error;
    }
  }
}
