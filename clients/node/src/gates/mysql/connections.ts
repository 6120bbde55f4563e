import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { Cancellation } from "../../cancellation.js";
import { InvalidError, UnavailableError, messageOf } from "../../errors.js";
import { within } from "../../timers.js";
import type { Silence } from "../obstacle.js";
import type { PoolState } from "../sql/pool-wait.js";
import { fullPool, rollbackMs, watchStuck } from "../sql/waits.js";
import { explainCall, openTransactionError } from "./driver-errors.js";
import { Locations } from "./location.js";
import { Safety } from "./safety.js";

/** The part of the `PoolConnection` of `mysql2/promise` that the gate uses. */
export interface MySQLConnection {
  query(sql: string): Promise<unknown>;
  release(): void;
  destroy(): void;
}

/** A pool of `mysql2/promise`, or of `mysql2`. */
export type MySQLPool<Connection extends MySQLConnection> = PromisePool<Connection> | { promise(): PromisePool<Connection> };

interface PromisePool<Connection> {
  getConnection(): Promise<Connection>;
}

/** The callback pool inside a promise pool. */
interface CorePool {
  /** No event reports that a waiter was served. If a version lacks this queue, the lease still limits each wait. */
  _connectionQueue?: { peekFront?(): unknown };
}

/** The callback connection inside a promise connection. */
type CoreConnection = EventEmitter & { stream?: Socket };

/** Flags in the status of the server's replies. */
const inTransaction = 1;
const inAutocommit = 2;

/** The gate's use of the application's pool. */
export class Connections<Connection extends MySQLConnection> {
  readonly locations = new Locations();
  readonly safety = new Safety();
  readonly #pool: PromisePool<Connection>;
  readonly #core: CorePool;

  constructor(pool: MySQLPool<Connection>) {
    const promised: unknown = typeof pool === "object" && pool !== null && "promise" in pool ? pool.promise() : pool;
    const { getConnection, pool: core } = (promised ?? {}) as { getConnection?: unknown; pool?: CorePool };
    if (typeof getConnection !== "function" || !core) {
      throw new InvalidError("the gate's first argument is not a pool: want the result of mysql2's createPool, from which the gate begins each transaction");
    }
    this.#pool = promised as PromisePool<Connection>;
    this.#core = core;
  }

  /** Calls `work` with a connection, which is discarded if that fails or is cancelled. */
  async use<T>(cancellation: Cancellation, work: (checkout: Checkout<Connection>) => Promise<T>): Promise<T> {
    const pending = this.#pool.getConnection();
    let connection;
    try {
      connection = await cancellation.race(pending);
    } catch (cause) {
      pending.then((late) => late.release(), () => {});
      cancellation.throwIfCancelled();
      throw new UnavailableError(`cannot connect to MySQL: ${messageOf(cause)}`, { cause });
    }
    const checkout = new Checkout(connection);
    const unfollow = checkout.broken.follow(cancellation);
    try {
      return await work(checkout);
    } catch (error) {
      await checkout.succeeds("ROLLBACK"); // Closing also rolls back, but the caller could still meet the locks.
      checkout.broken.cancel(error);
      throw error;
    } finally {
      unfollow();
      checkout.end();
    }
  }

  /** Polls the pool through its first waiter. */
  poller(): () => PoolState {
    let latest: unknown;
    return () => {
      const previous = latest;
      latest = this.#firstWaiter();
      if (latest === undefined) return "free";
      return latest === (previous ?? latest) ? "stuck" : "serving";
    };
  }

  /** Says why a statement has not been answered. */
  explainSilence(otherwise = "MySQL did not answer"): Silence {
    return this.#firstWaiter() ? fullPool("all connections of the pool are in use") : { obstacle: "unreachable", message: otherwise };
  }

  #firstWaiter(): unknown {
    return this.#core._connectionQueue?.peekFront?.();
  }
}

/** A connection that is checked out of its pool. */
export class Checkout<Connection extends MySQLConnection> {
  /** Cancelled once the connection must not be used again. */
  readonly broken = new Cancellation();
  readonly send = (sql: string): Promise<unknown> => this.#query(sql);
  readonly #core: CoreConnection;
  readonly #onError = (error: unknown): void => this.broken.cancel(error);

  constructor(readonly connection: Connection) {
    this.#core = Reflect.get(connection, "connection") as CoreConnection;
    this.#core.on("error", this.#onError);
  }

  /** Begins a transaction. With autocommit on, the statements after a deadlock would commit one by one. */
  async begin(lock: string | undefined, isolation?: string): Promise<void> {
    const [{ serverStatus }] = (await this.#query("SET @holdfast_autocommit = @@autocommit, autocommit = 0")) as [{ serverStatus: number }];
    if (serverStatus & inTransaction) throw openTransactionError(lock);
    if (isolation === undefined) return;
    await this.#query(`SET TRANSACTION ISOLATION LEVEL ${isolation}`);
    await this.#query("START TRANSACTION");
  }

  /** Calls `read`, and leaves no transaction open, even if the session has autocommit off. */
  async outsideTransaction(lock: string | undefined, read: () => Promise<void>): Promise<void> {
    const [{ serverStatus }] = (await this.#query("DO 0")) as [{ serverStatus: number }];
    if (serverStatus & inTransaction) throw openTransactionError(lock);
    await read();
    if (!(serverStatus & inAutocommit)) await this.#query("ROLLBACK AND NO CHAIN NO RELEASE");
  }

  /** Sends the block's last check. It waits behind the callback's statements, but not for an unread stream. */
  async seal(statement: string, lock: string | undefined): Promise<void> {
    const stopWatching = watchStuck(
      () => this.#core.stream?.isPaused() ?? false,
      () => this.broken.cancel(new InvalidError("the callback left a stream open, so nothing was committed: read it to the end before returning", { lock })),
    );
    try {
      await this.#query(statement);
    } catch (cause) {
      throw explainCall(cause, lock);
    } finally {
      stopWatching();
    }
  }

  /** Ends the transaction, whatever the session's `completion_type`, and restores autocommit. */
  async finish(command: "COMMIT" | "ROLLBACK"): Promise<void> {
    await this.#query(`${command} AND NO CHAIN NO RELEASE`);
    if (!(await this.succeeds("SET autocommit = @holdfast_autocommit"))) this.broken.cancel();
  }

  /** Reports whether a statement succeeds soon. */
  async succeeds(sql: string): Promise<boolean> {
    return (await within(rollbackMs, this.#query(sql).then(() => true, () => false))) ?? false;
  }

  /** Returns the connection to its pool, or closes it if it is broken. */
  end(): void {
    if (this.broken.cancelled) {
      // The listener stays, because the pool handles only a connection's first error event.
      this.connection.destroy();
      this.#core.stream?.destroy(); // mysql2 closes only the sending half, and a server with unread rows would keep its locks.
    } else {
      this.#core.off("error", this.#onError);
      this.connection.release();
    }
  }

  async #query(sql: string): Promise<unknown> {
    this.broken.throwIfCancelled();
    return this.broken.race(this.connection.query(sql));
  }
}
