import { Cancellation } from "../../cancellation.js";
import { HoldfastError, InvalidError, LockLostError, OutcomeUnknownError, RefusedError, UnavailableError, messageOf } from "../../errors.js";
import { startTimer } from "../../timers.js";
import { type Fenced, leaseMs, listOf, tokenOf } from "../gate.js";
import { type Database, type Query, ask } from "./database.js";
import { abortedState, asRefusal, conflictStates, driverMessage, idleTimeoutState } from "./driver-errors.js";
import { isDisconnect, otherTransactionState, retryDisconnects, sqlState, staleState } from "./driver-errors.js";
import { HandleGuard, awaitAll, endedError, nextTurn } from "./handle.js";
import type { OrmCheckout } from "./pool.js";
import type { CommitFacts, TransactionFacts } from "./statements.js";

/** How a library runs transactions. */
export interface Driver<Tx> {
  /** Begins a transaction and calls `work`. It commits if that resolves, and otherwise rolls back. */
  transaction(work: (tx: Tx) => Promise<void>): PromiseLike<unknown>;
  query(sql: string, tx: Tx): PromiseLike<unknown>;
  /** Whether `query` accepts several statements at once, and `transaction` checks the commit's result and warnings. */
  direct?: boolean;
  /** Present if the library takes its connections from an observed pool. */
  checkout?: OrmCheckout | undefined;
}

/** Errors about the connection or the server, after which a commit may have happened. */
const uncertainStates = /^($|08|40003|53|57|58|XX)/;

/** The transactions whose callbacks are running, of every gate. */
const running = new Set<FencedTransaction<unknown>>();

/** One fenced transaction. {@link run} resolves only if it has committed under current tokens. */
export class FencedTransaction<Tx> {
  readonly #database: Database;
  readonly #driver: Driver<Tx>;
  readonly #grants: [Fenced, ...Fenced[]];
  readonly #tokens: string[];
  readonly #lock: string | undefined;
  readonly #guard = new HandleGuard();
  /** What `carry` has added, which a rollback to a savepoint may undo. */
  readonly #carried: { grants: Fenced[]; statement: string }[] = [];
  #carryFailure: unknown;
  #phase: "connecting" | "working" | "committing" = "connecting";
  #query: Query | undefined;
  #facts: TransactionFacts | undefined;
  /** Why the gate had the library roll back. The library may throw the rollback's error instead. */
  #failure: { error: unknown; disconnected: boolean } | undefined;

  constructor(database: Database, driver: Driver<Tx>, fenced: Fenced | Iterable<Fenced>) {
    this.#database = database;
    this.#driver = driver;
    this.#grants = listOf(fenced);
    this.#tokens = this.#grants.map((grant) => tokenOf(grant).token);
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
    let result: T | undefined;
    try {
      await this.#transact(async (tx) => {
        result = await awaitAll(work(this.#guard.wrap(tx)));
      });
      if (this.#failure) throw this.#failure.error;
    } catch (error) {
      this.#driver.checkout?.discardIfKept();
      throw await this.#explain(error);
    }
    if (this.#phase !== "committing") throw this.#endedEarly();
    if (!this.#driver.direct) await this.#confirm();
    return result as T;
  }

  /** Adds tokens through the gate of `database`, which may have another schema. */
  async carry(database: Database, fenced: Fenced | Iterable<Fenced>): Promise<void> {
    try {
      const grants = listOf(fenced);
      const tokens = grants.map((grant) => tokenOf(grant).token);
      this.#carried.push({ grants, statement: database.statements.carry(tokens) });
      await database.carry(this.#query!, tokens, soleLock(grants));
    } catch (error) {
      this.#carryFailure ??= error;
      throw error;
    }
  }

  /** Has the library run the transaction. The wait for a connection is bounded, because waiters for the lock may hold them all. */
  async #transact(work: (tx: Tx) => Promise<void>): Promise<void> {
    const starved = new Cancellation();
    const limitMs = leaseMs(this.#grants[0]);
    const stopTimer = startTimer(limitMs, () => {
      const message = `the transaction did not begin within ${Math.round(limitMs)} ms: ${this.#database.explainSilence()}`;
      starved.cancel(new UnavailableError(message, { lock: this.#lock }));
    });
    const body = async (tx: Tx): Promise<void> => {
      stopTimer();
      starved.throwIfCancelled();
      if (this.#phase !== "connecting") throw new InvalidError("the transaction function ran its callback twice: retry gate.transaction instead");
      await this.#guard.unlessEnded(() => this.#body(tx, work));
    };
    try {
      const hasNotBegun = (): boolean => this.#phase === "connecting" && !starved.cancelled;
      await starved.race(retryDisconnects(() => this.#driver.transaction(body), hasNotBegun));
    } finally {
      stopTimer();
      this.#guard.end();
      running.delete(this);
    }
  }

  async #body(tx: Tx, work: (tx: Tx) => Promise<void>): Promise<void> {
    this.#phase = "working";
    const query: Query = (sql) => (this.#guard.ended ? Promise.reject(endedError()) : this.#driver.query(sql, tx));
    this.#query = query;
    try {
      const { xid } = (this.#facts = await this.#open(query));
      running.add(this);
      try {
        await work(tx);
      } finally {
        running.delete(this);
        this.#guard.seal();
      }
      this.#facts = await this.#verify(query, xid);
      if (!this.#guard.ended) this.#phase = "committing";
    } catch (error) {
      // The callback's own network calls fail with the same codes as the connection does.
      const disconnected = isDisconnect(error) && !(await isConnected(query));
      if (!this.#guard.ended) this.#failure = { error, disconnected };
      throw error;
    }
  }

  async #open(query: Query): Promise<TransactionFacts> {
    const { statements } = this.#database;
    const [carry, describe] = [statements.carry(this.#tokens), statements.describeTransaction()];
    try {
      if (this.#driver.direct) return await ask(query, `${statements.requireOutermost}; ${carry}; ${describe}`);
      await query(statements.requireOutermost);
      await this.#driver.checkout?.identify(query);
      await query(carry);
      return await ask(query, describe);
    } catch (error) {
      throw this.#database.explain(error, this.#lock);
    }
  }

  /** Throws unless the transaction is still the gate's, and its commit will check every token. */
  async #verify(query: Query, xid: string): Promise<TransactionFacts> {
    if (this.#guard.disconnect) throw this.#guard.disconnect;
    this.#grants.forEach(tokenOf); // Commit nothing under a lock that is known to be lost.
    if (this.#carryFailure !== undefined) {
      const message = `carry failed, and the callback caught its error: ${messageOf(this.#carryFailure)}`;
      const kind = this.#carryFailure instanceof RefusedError ? this.#carryFailure.kind : "aborted";
      throw new RefusedError(kind, message, { lock: this.#lock, cause: this.#carryFailure });
    }
    this.#carried.flatMap(({ grants }) => grants).forEach(requireHeldUntilCommit);
    try {
      const facts = await ask<TransactionFacts>(query, this.#database.statements.describeTransaction(xid));
      for (const { statement } of this.#carried) await query(statement);
      return facts;
    } catch (error) {
      throw sqlState(error) === otherTransactionState ? this.#endedEarly(error) : error;
    }
  }

  /** Asks the server what became of the transaction, because libraries roll back silently and hide warnings. */
  async #confirm(): Promise<void> {
    const lock = this.#lock;
    const { xid, synchronous } = this.#facts!;
    let status, replicated;
    try {
      const commit = await this.#database.inquire<CommitFacts>(this.#database.statements.status(xid));
      status = commit.status;
      replicated = status === "committed" && (!synchronous || (await this.#database.replicated(commit.position, this.#tokens[0]!)));
    } catch (cause) {
      throw new OutcomeUnknownError(`the commit could not be confirmed: ${driverMessage(cause)}`, { lock, cause });
    }
    if (replicated) return;
    if (status === "committed") throw new OutcomeUnknownError("committed on the primary, but the synchronous standbys have not confirmed it", { lock });
    if (status === "aborted") throw (await this.#findStale()) ?? new RefusedError("aborted", "the transaction was rolled back instead of committed", { lock });
    if (status === null) throw new OutcomeUnknownError("the commit could not be confirmed: the server does not know the transaction", { lock });
    throw new InvalidError("the transaction function did not commit: take the lock outside any transaction, and let the gate begin one", { lock });
  }

  /** Names the cause of a failure. The callback's own errors and ordinary SQL errors stay as they are. */
  async #explain(thrown: unknown): Promise<unknown> {
    const lock = this.#lock;
    const { error, disconnected } = this.#failure ?? { error: thrown, disconnected: isDisconnect(thrown) };
    if (error instanceof HoldfastError) return error;
    const refusal = asRefusal(error, lock);
    if (refusal) return refusal;
    const state = sqlState(error);
    if (this.#phase === "committing" && uncertainStates.test(state) && !(await this.#wasAborted())) {
      return new OutcomeUnknownError(`the commit may or may not have happened: ${driverMessage(error)}`, { lock, cause: error });
    }
    if (!disconnected && state !== abortedState && !conflictStates.test(state)) return error;
    const stale = await this.#findStale(error);
    if (stale) return stale;
    if (disconnected) return this.#disconnected(error);
    return state === abortedState ? this.#caught(error) : error;
  }

  /** Only this answer can be trusted: after a crash, the ID may belong to another transaction. */
  async #wasAborted(): Promise<boolean> {
    const commit = await this.#database.inquire<CommitFacts>(this.#database.statements.status(this.#facts!.xid)).catch(() => undefined);
    return commit?.status === "aborted";
  }

  /** Returns the refusal of a stale token, which another failure may be hiding. */
  async #findStale(cause?: unknown): Promise<RefusedError | undefined> {
    for (const grant of [...this.#grants, ...this.#carried.flatMap(({ grants }) => grants)]) {
      try {
        await this.#database.inquire(this.#database.statements.judge(typeof grant === "string" ? grant.trim() : grant.token));
      } catch (error) {
        if (sqlState(error) === staleState) return new RefusedError("stale", driverMessage(error), { lock: soleLock([grant]), cause: cause ?? error });
        if (sqlState(error) === "") break; // The database cannot be reached.
      }
    }
    return undefined;
  }

  #disconnected(cause: unknown): UnavailableError {
    const limit = `idle for ${this.#database.statements.idleTimeoutMs} ms: do slow work before it, or raise idleTimeoutMs`;
    const message =
      sqlState(cause) === idleTimeoutState
        ? `PostgreSQL rolled the transaction back because it was ${limit}`
        : `the connection to PostgreSQL was lost (${driverMessage(cause)}), and nothing was committed. That happens when a transaction is ${limit}`;
    return new UnavailableError(message, { lock: this.#lock, cause });
  }

  #caught(cause: unknown): RefusedError {
    const message = "the transaction was rolled back, because a statement failed and the callback caught its error";
    return new RefusedError("aborted", message, { lock: this.#lock, cause });
  }

  #endedEarly(cause?: unknown): InvalidError {
    const message = "the transaction ended early: the callback must not commit or roll back, and the transaction function must await it";
    return new InvalidError(message, { lock: this.#lock, cause });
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
