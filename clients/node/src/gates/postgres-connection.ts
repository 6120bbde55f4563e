import { InvalidError, UnavailableError, messageOf, stringProperty } from "../errors.js";

/** The part of `pg.PoolClient` that the gate uses. */
export interface PostgresConnection {
  query(sql: string): Promise<{ command: string }>;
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

/** Returns the SQLSTATE of an error or notice that the server sent. */
export function sqlState(error: unknown): string | undefined {
  // Socket errors have a code too, but no severity.
  return stringProperty(error, "severity") === undefined ? undefined : stringProperty(error, "code");
}

/** A connection that is checked out of its pool, and what has happened to it meanwhile. */
export class Checkout<Connection extends PostgresConnection> {
  /** The first error of the connection itself. Without a listener, it would crash the process. */
  failure: unknown;
  /** Whether the server stopped waiting for its synchronous standbys. It reports that only in a warning. */
  unreplicated = false;
  /** Whether a `COMMIT` found no transaction. */
  outsideTransaction = false;

  readonly #onError = (error: unknown): void => {
    this.failure ??= error;
  };

  readonly #onNotice = (notice: unknown): void => {
    // The routine's name does not depend on the server's language.
    if (stringProperty(notice, "routine") === "SyncRepWaitForLSN") this.unreplicated = true;
    if (sqlState(notice) === "25P01") this.outsideTransaction = true;
  };

  private constructor(readonly connection: Connection) {
    connection.on("error", this.#onError);
    connection.on("notice", this.#onNotice);
  }

  static async from<Connection extends PostgresConnection>(pool: PostgresPool<Connection>): Promise<Checkout<Connection>> {
    let connection;
    try {
      connection = await pool.connect();
    } catch (cause) {
      throw new UnavailableError(`cannot connect to PostgreSQL: ${messageOf(cause)}`, { cause });
    }
    if (typeof connection?.release !== "function") throw new InvalidError("the gate's pool returned no pooled connection: want a pg.Pool");
    return new Checkout(connection);
  }

  /** Rolls back after an error. That also shows whether the connection still works. */
  async rollBack(): Promise<void> {
    await this.connection.query("ROLLBACK").catch(this.#onError);
  }

  /** Returns the connection to the pool, or discards it if it has failed. */
  release(): void {
    const failed = this.failure !== undefined;
    this.connection.removeListener("notice", this.#onNotice);
    if (!failed) this.connection.removeListener("error", this.#onError);
    this.connection.release(failed);
  }
}
