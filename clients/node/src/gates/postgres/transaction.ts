import { Cancellation } from "../../cancellation.js";
import { InvalidError, LockLostError, RefusedError, UnavailableError, messageOf } from "../../errors.js";
import { startTimer } from "../../timers.js";
import { type Fenced, leaseMs, listOf, tokenOf } from "../gate.js";
import { type Database, type Query, ask } from "./database.js";
import { abortedState, isDisconnect, retryDisconnects, sqlState } from "./driver-errors.js";
import { HandleGuard, awaitAll, endedError, nextTurn } from "./handle.js";
import { clientOf, withoutCache } from "./orms.js";
import { type Commit, Outcome } from "./outcome.js";
import { CommitListener, type PgClient, Streams, asPgClient } from "./pg-client.js";
import { type OrmCheckout, observeClient } from "./pool.js";
import { type TransactionFacts, readOnlyTicket } from "./statements.js";

/** How a library runs transactions. */
export interface Driver<Tx> {
  /** Begins a transaction and calls `work`. It commits if that resolves, and otherwise rolls back. */
  transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown>;
  query(sql: string, tx: Tx): PromiseLike<unknown>;
  /**
   * Sends a statement together with the next query or the commit. Only the gate's
   * own driver has it, whose `transaction` also checks the commit's result and warnings.
   */
  defer?: (sql: string) => void;
  /** Present if the library takes its connections from an observed pool. */
  checkout?: OrmCheckout | undefined;
}

/** A transaction that has been fenced. */
interface Opened {
  query: Query;
  /** Absent if the transaction is read-only. */
  xid: string | undefined;
  /** Absent if the schema has no `holdfast_fence`. */
  ticket: string | undefined;
  role: string;
  client: PgClient | undefined;
}

/** What the gate's callback returns to the library, which passes it on after a successful commit. */
const receipt = "holdfast: ready to commit";
/** How long a rollback may take on a connection whose cursors the gate cannot close. */
const rollbackMs = 5000;

/** The transactions whose callbacks are running, of every gate. */
const running = new Set<FencedTransaction<unknown>>();

/** One fenced transaction. {@link run} resolves only if it has committed under current tokens. */
export class FencedTransaction<Tx> {
  readonly #database: Database;
  readonly #driver: Driver<Tx>;
  readonly #grants: [Fenced, ...Fenced[]];
  /** The grants that `carry` has added. */
  readonly #carried: Fenced[] = [];
  /** All tokens in the order of their use, by the gate that added them. */
  readonly #tokens = new Map<Database, string[]>();
  readonly #lock: string | undefined;
  readonly #guard = new HandleGuard();
  /** Ends the wait for the library. */
  readonly #abandoned = new Cancellation();
  #stopTimer = (): void => {};
  #carryFailure: unknown;
  #begun = false;
  #streams: Streams | undefined;
  #opened: Opened | undefined;
  #commit: Commit | undefined;
  /** Why the gate had the library roll back. The library may throw the rollback's error instead. */
  #failure: { error: unknown; disconnected: boolean } | undefined;

  constructor(database: Database, driver: Driver<Tx>, fenced: Fenced | Iterable<Fenced>) {
    this.#database = database;
    this.#driver = driver;
    this.#grants = listOf(fenced);
    this.#tokens.set(database, this.#grants.map((grant) => tokenOf(grant).token));
    this.#lock = soleLock(this.#grants);
  }

  /** Returns the running transaction that gave `handle` to its callback. */
  static of(handle: unknown): FencedTransaction<unknown> | undefined {
    for (const transaction of running) {
      if (transaction.#guard.owns(handle)) return transaction;
    }
    return undefined;
  }

  async run<T>(work: (tx: Tx) => T | PromiseLike<T>): Promise<T> {
    const outcome = new Outcome(this.#database, this.#tokens, this.#lock);
    let result: T | undefined;
    let returned;
    try {
      returned = await this.#transact(async (tx) => {
        result = await awaitAll(work(this.#guard.wrap(withoutCache(tx))));
      });
      if (this.#failure) throw this.#failure.error;
    } catch (thrown) {
      this.#driver.checkout?.discardIfKept();
      if (this.#commit) throw await outcome.explainCommit(thrown, this.#commit);
      const { error, disconnected } = this.#failure ?? { error: thrown, disconnected: isDisconnect(thrown) };
      throw await outcome.explainRollback(error, disconnected);
    }
    if (!this.#commit) throw outcome.endedEarly();
    await outcome.confirm(this.#commit, returned === receipt);
    return result as T;
  }

  /** Adds tokens through the gate of `database`, which may have another schema. */
  async carry(database: Database, fenced: Fenced | Iterable<Fenced>): Promise<void> {
    const opened = this.#opened!;
    let lock;
    try {
      const grants = listOf(fenced);
      const tokens = grants.map((grant) => tokenOf(grant).token);
      lock = soleLock(grants);
      const earlier = this.#tokens.get(database) ?? [];
      this.#carried.push(...grants);
      this.#tokens.set(database, [...earlier.filter((token) => !tokens.includes(token)), ...tokens]);
      await database.requireFreshSnapshot(opened.query, tokens.filter((token) => !earlier.includes(token)));
      await opened.query(await this.#addStatement(database, tokens, opened));
    } catch (cause) {
      const error = database.explain(cause, lock);
      this.#carryFailure ??= error;
      throw error;
    }
  }

  async #addStatement(database: Database, tokens: readonly string[], { query, ticket }: Opened): Promise<string> {
    const { statements } = database;
    return (await database.hasFence(query, this.#lock)) ? statements.fence(tokens, ticket) : statements.carry(tokens);
  }

  /** Has the library run the transaction. The wait for a connection is bounded, because waiters for the lock may hold them all. */
  async #transact(work: (tx: Tx) => Promise<void>): Promise<unknown> {
    const abandoned = this.#abandoned;
    const body = async (tx: Tx): Promise<unknown> => {
      abandoned.throwIfCancelled();
      if (this.#begun) throw new InvalidError("the transaction function ran its callback twice: retry gate.transaction instead");
      await this.#guard.unlessEnded(() => this.#body(tx, work));
      return receipt;
    };
    const limitMs = leaseMs(this.#grants[0]);
    this.#stopTimer = startTimer(limitMs, () => {
      const message = `the transaction did not begin within ${Math.round(limitMs)} ms: ${this.#database.explainSilence()}`;
      abandoned.cancel(new UnavailableError(message, { lock: this.#lock }));
    });
    try {
      const hasNotBegun = (): boolean => !this.#begun && !abandoned.cancelled;
      return await abandoned.race(retryDisconnects(() => this.#driver.transaction(body), hasNotBegun));
    } finally {
      this.#stopTimer();
      // A library that was abandoned has not ended the transaction, and must still get to roll it back.
      if (!abandoned.cancelled) this.#guard.end();
      this.#commit?.orm?.listener?.stop();
      running.delete(this);
    }
  }

  async #body(tx: Tx, work: (tx: Tx) => Promise<void>): Promise<void> {
    this.#begun = true;
    const query: Query = (sql) => (this.#guard.ended ? Promise.reject(endedError()) : this.#driver.query(sql, tx));
    // The gate's own driver has yet to send its BEGIN.
    if (!this.#driver.defer) this.#stopTimer();
    try {
      this.#opened = await this.#open(tx, query);
      this.#stopTimer();
      this.#abandoned.throwIfCancelled();
      running.add(this);
      try {
        await work(tx);
      } finally {
        running.delete(this);
        this.#guard.seal();
      }
      await this.#streams?.finish();
      this.#requireCommittable();
      await this.#close(this.#opened);
    } catch (error) {
      const connectionWasDead = this.#driver.defer && !this.#opened && isDisconnect(error);
      if (connectionWasDead) this.#begun = false;
      else await this.#prepareRollback(error, query);
      throw error;
    }
  }

  async #prepareRollback(error: unknown, query: Query): Promise<void> {
    if (this.#guard.ended) return;
    this.#stopTimer();
    if (this.#streams) await this.#streams.close();
    else this.#stopTimer = startTimer(rollbackMs, () => this.#abandoned.cancel(error));
    // The callback's own network calls fail with the same codes as the connection does.
    const disconnected = isDisconnect(error) && !(await isConnected(query));
    if (!this.#guard.ended) this.#failure = { error, disconnected };
  }

  async #open(tx: Tx, query: Query): Promise<Opened> {
    const { statements } = this.#database;
    const { defer, checkout } = this.#driver;
    const send: (sql: string) => unknown = defer ?? query;
    const tokens = this.#tokens.get(this.#database)!;
    try {
      await send(statements.requireOutermost);
      const client = asPgClient(await checkout?.identify(query)) ?? (await clientOf(tx));
      if (client) observeClient(client);
      const hasFence = await this.#database.hasFence(query, this.#lock);
      if (!hasFence) await send(statements.carry(tokens));
      const { ticket, role } = await ask<TransactionFacts>(query, hasFence ? statements.open(tokens) : statements.describeTransaction());
      const xid = ticket === readOnlyTicket ? undefined : ticket.split("/", 1)[0];
      if (xid === undefined) await this.#requirePrimary(query);
      else if (hasFence && !defer) await query(statements.describeTransaction(xid)); // Fails in autocommit mode.
      this.#streams = client && new Streams(client);
      return { query, xid, ticket: hasFence ? ticket : undefined, role, client };
    } catch (error) {
      throw this.#database.explain(error, this.#lock);
    }
  }

  async #requirePrimary(query: Query): Promise<void> {
    const { replica } = await ask<{ replica: boolean }>(query, this.#database.statements.describeReplica);
    if (!replica) return;
    const message = "the transaction is on a read replica, which may lack the previous holder's writes: use the primary, and no readOnly option";
    throw new InvalidError(message, { lock: this.#lock });
  }

  /** Throws if the client already knows that the transaction must not commit. */
  #requireCommittable(): void {
    if (this.#guard.disconnect) throw this.#guard.disconnect;
    this.#grants.forEach(tokenOf); // Commit nothing under a lock that is known to be lost.
    if (this.#carryFailure !== undefined) {
      const message = `carry failed, and the callback caught its error: ${messageOf(this.#carryFailure)}`;
      const kind = this.#carryFailure instanceof RefusedError ? this.#carryFailure.kind : "aborted";
      throw new RefusedError(kind, message, { lock: this.#lock, cause: this.#carryFailure });
    }
    this.#carried.forEach(requireHeldUntilCommit);
  }

  /** Lets the transaction commit only if it is still the gate's, and with a check of every token. */
  async #close(opened: Opened): Promise<void> {
    const { query, xid, ticket, role, client } = opened;
    const { statements } = this.#database;
    const checks = ticket === undefined ? [statements.describeTransaction(xid)] : [];
    if (ticket !== undefined || this.#carried.length > 0) {
      for (const [database, tokens] of this.#tokens) checks.push(await this.#addStatement(database, tokens, opened));
    }
    if (this.#driver.defer) {
      this.#driver.defer([statements.restoreRole(role), ...checks].join("; "));
      this.#commit = { xid };
      return;
    }
    const { synchronous } = await ask<{ synchronous: boolean }>(query, statements.prepareCommit(role));
    for (const check of checks) await query(check);
    if (!this.#guard.ended) this.#commit = { xid, orm: { synchronous, listener: client && new CommitListener(client) } };
  }
}

/** Returns the name of the lock, if there is only one. */
export function soleLock([first, ...others]: readonly Fenced[]): string | undefined {
  if (first === undefined || others.length > 0) return undefined;
  return typeof first === "string" ? tokenOf(first).lock : first.lock;
}

function requireHeldUntilCommit(grant: Fenced): void {
  try {
    tokenOf(grant);
  } catch (cause) {
    if (!(cause instanceof LockLostError && cause.reason === "released")) throw cause;
    const message = `lock ${JSON.stringify(cause.lock)} was released before the commit: take the lock outside the transaction`;
    throw new InvalidError(message, { lock: cause.lock, cause });
  }
}

async function isConnected(query: Query): Promise<boolean> {
  await nextTurn();
  try {
    await query("SELECT 1");
    return true;
  } catch (error) {
    return sqlState(error) === abortedState;
  }
}
