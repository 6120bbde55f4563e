import { Cancellation } from "../../cancellation.js";
import { InvalidError, RefusedError, UnavailableError, messageOf } from "../../errors.js";
import { isDisconnect, isUnreplicatedNotice, sqlState, unreplicatedError } from "./driver-errors.js";
import { observeClient } from "./pool.js";

/** The part of `pg.PoolClient` that the gate uses. */
export interface PostgresConnection {
  query(sql: string, values?: unknown[]): Promise<{ command: string }>;
  release(destroy?: boolean): void;
  on(event: "error" | "notice", listener: (event: unknown) => void): unknown;
  removeListener(event: "error" | "notice", listener: (event: unknown) => void): unknown;
}

/** The part of `pg.Pool` that the gate uses. */
export interface PostgresPool<Connection extends PostgresConnection> {
  connect(): Promise<Connection>;
  /** Never called. It mirrors the overloads of `pg.Pool`, so that TypeScript infers the type of its connections. */
  connect(callback: never): void;
}

/** A connection that is checked out of its pool, and what has happened to it meanwhile. */
export class Checkout<Connection extends PostgresConnection> {
  /** The first error of the connection itself. */
  #failure: unknown;
  /** Whether the server stopped waiting for its synchronous standbys. It reports that only in a warning. */
  #unreplicated = false;
  /** Statements that are sent with the gate's next one, to save a round trip. */
  #pending = "";

  readonly #onError = (error: unknown): void => {
    this.#failure ??= error;
  };

  readonly #onNotice = (notice: unknown): void => {
    if (isUnreplicatedNotice(notice)) this.#unreplicated = true;
  };

  private constructor(readonly connection: Connection) {
    observeClient(connection);
    connection.on("error", this.#onError);
    connection.on("notice", this.#onNotice);
  }

  /** Calls `work` with a connection of the pool. Afterwards it returns the connection, or discards it if it has failed. */
  static async use<Connection extends PostgresConnection, T>(
    pool: PostgresPool<Connection>,
    work: (checkout: Checkout<Connection>) => Promise<T>,
  ): Promise<T> {
    let connection;
    try {
      connection = await pool.connect();
    } catch (cause) {
      throw new UnavailableError(`cannot connect to PostgreSQL: ${messageOf(cause)}`, { cause });
    }
    if (typeof connection?.release !== "function") throw new InvalidError("the gate's pool returned no pooled connection: want a pg.Pool");
    const checkout = new Checkout(connection);
    try {
      return await work(checkout);
    } finally {
      connection.removeListener("notice", checkout.#onNotice);
      connection.removeListener("error", checkout.#onError);
      connection.release(checkout.#failure !== undefined);
    }
  }

  /** Runs statements outside a transaction, unless they were abandoned while they waited for the connection. */
  async autocommit(sql: string, abandoned = new Cancellation(), values?: unknown[]): Promise<unknown> {
    abandoned.throwIfCancelled();
    // Discarding the connection keeps a silent one from occupying the pool.
    const unsubscribe = abandoned.subscribe(this.#onError);
    const result = await abandoned.race(this.query(sql, values)).finally(unsubscribe);
    this.#requireReplicated(undefined);
    return result;
  }

  /** Has the next {@link query}, or the commit, send `sql` first. It throws if the connection is known to be lost. */
  defer(sql: string): void {
    if (this.#failure !== undefined) throw this.#failure as Error;
    this.#pending += `${sql}; `;
  }

  /** Runs `work` between `begin` and a commit. `work` must call {@link query} before it uses the connection. */
  async transaction(begin: string, lock: string | undefined, work: (tx: Connection) => Promise<unknown>): Promise<void> {
    let command;
    try {
      this.defer(begin);
      await work(this.connection);
      ({ command } = await this.query("COMMIT"));
    } catch (error) {
      await this.connection.query("ROLLBACK").catch(this.#onError);
      throw error;
    }
    // After a failed statement, COMMIT succeeds with the tag ROLLBACK.
    if (command !== "COMMIT") throw new RefusedError("aborted", "the transaction was rolled back instead of committed", { lock });
    this.#requireReplicated(lock);
  }

  /** Returns the result of the last statement in `sql`. */
  async query(sql: string, values?: unknown[]): Promise<{ command: string }> {
    const text = this.#pending + sql;
    this.#pending = "";
    try {
      const result = await (values ? this.connection.query(text, values) : this.connection.query(text));
      return Array.isArray(result) ? (result.at(-1) as { command: string }) : result;
    } catch (error) {
      // The event may have brought the server's reason for closing the connection.
      const cause = sqlState(error) === "" && sqlState(this.#failure) !== "" ? this.#failure : error;
      if (isDisconnect(cause)) this.#onError(cause);
      throw cause;
    }
  }

  #requireReplicated(lock: string | undefined): void {
    if (this.#unreplicated) throw unreplicatedError(lock);
  }
}
