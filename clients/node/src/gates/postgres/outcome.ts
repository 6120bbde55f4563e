import { Cancellation } from "../../cancellation.js";
import { monotonicMs } from "../../clock.js";
import { HoldfastError, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError } from "../../errors.js";
import { backoffMs, sleep } from "../../timers.js";
import { tokenOf } from "../gate.js";
import type { Database } from "./database.js";
import { abortedState, asRefusal, conflictStates, driverMessage, idleTimeoutState, isDisconnect } from "./driver-errors.js";
import { isClientTimeout, otherTransactionState, sqlState, staleState, unreplicatedError } from "./driver-errors.js";
import type { CommitListener } from "./pg-client.js";
import type { CommitFacts } from "./statements.js";

/** A transaction that the library has been told to commit. */
export interface Commit {
  /** Absent if the transaction is read-only. */
  xid: string | undefined;
  /** Present if an ORM sends the COMMIT, and may run hooks around it. */
  orm?: { synchronous: boolean; listener: CommitListener | undefined };
}

/** Errors about the connection or the server, after which a commit may have happened. */
const uncertainStates = /^($|08|40003|53|57|58|XX)/;
/** The server has not issued the transaction's ID, as after a failover. */
const unknownIdState = "22023";
/** How long a session may take to roll back after it has reported its termination. */
const settleMs = 3000;
/** How long to wait for a connection in order to verify a commit that the library has acknowledged. */
const verifyMs = 2000;

/** Decides what a fenced transaction reports to its caller after it has ended. */
export class Outcome {
  readonly #database: Database;
  readonly #tokens: ReadonlyMap<Database, readonly string[]>;
  readonly #lock: string | undefined;

  constructor(database: Database, tokens: ReadonlyMap<Database, readonly string[]>, lock: string | undefined) {
    this.#database = database;
    this.#tokens = tokens;
    this.#lock = lock;
  }

  /**
   * Throws unless a transaction for which the library reported no error has committed. ORMs roll back silently and hide warnings.
   *
   * @param acknowledged - Whether the library returned the callback's result, as it does after its COMMIT has succeeded.
   */
  async confirm({ xid, orm }: Commit, acknowledged: boolean): Promise<void> {
    const lock = this.#lock;
    if (!orm || xid === undefined) return;
    if (orm.listener?.unreplicated) throw unreplicatedError(lock);
    if (orm.listener?.committed) return;
    // The gate's last statement found the transaction intact, so a full or closed pool is no reason to doubt its commit.
    const trusted = acknowledged && !orm.listener && !orm.synchronous;
    let facts;
    try {
      facts = await this.#status(xid, trusted ? verifyMs : undefined);
    } catch (cause) {
      if (trusted && sqlState(cause) !== unknownIdState) return;
      throw new OutcomeUnknownError(`the commit could not be confirmed: ${driverMessage(cause)}`, { lock, cause });
    }
    switch (facts.status) {
      case "committed":
        if (orm.synchronous && !(await this.#replicated(facts))) throw unreplicatedError(lock);
        return;
      case "aborted":
        throw (await this.#findStale()) ?? new RefusedError("aborted", "the transaction was rolled back instead of committed", { lock });
      case "in progress":
        throw new InvalidError("the transaction function did not commit: take the lock outside any transaction, and let the gate begin one", { lock });
      case null:
        throw new OutcomeUnknownError("the commit could not be confirmed: the server does not know the transaction", { lock });
    }
  }

  /** Explains an error that came during or after the commit. It may be a hook's, so the transaction's status decides. */
  async explainCommit(error: unknown, { xid, orm }: Commit): Promise<unknown> {
    const lock = this.#lock;
    if (!orm && error instanceof HoldfastError) return error;
    if (orm?.listener?.unreplicated) return unreplicatedError(lock, error);
    if (orm?.listener?.committed && !isClientTimeout(error)) return error;
    const state = sqlState(error);
    const disconnected = isDisconnect(error);
    const uncertain = uncertainStates.test(state);
    if (xid === undefined || (!orm && !uncertain)) return this.explainRollback(error, disconnected);

    const facts = await this.#finalStatus(xid).catch(() => undefined);
    // After a lost connection only "aborted" can be trusted: a crash may have given the ID to another transaction.
    if (orm && facts?.status === "committed" && !disconnected && !isClientTimeout(error)) {
      return !orm.synchronous || (await this.#replicated(facts)) ? error : unreplicatedError(lock, error);
    }
    if (facts?.status !== "aborted" && uncertain) {
      return new OutcomeUnknownError(`the commit may or may not have happened: ${driverMessage(error)}`, { lock, cause: error });
    }
    // Sequelize runs its after-commit hooks also when the commit has failed, and their errors replace the commit's.
    const failure = orm?.listener?.failure;
    const cause = failure !== undefined && sqlState(failure) !== state ? failure : error;
    return this.explainRollback(cause, isDisconnect(cause));
  }

  /** Names the cause of a rollback. The callback's own errors and ordinary SQL errors stay as they are. */
  async explainRollback(error: unknown, disconnected: boolean): Promise<unknown> {
    const lock = this.#lock;
    if (error instanceof HoldfastError) return error;
    const refusal = asRefusal(error, lock);
    if (refusal) return refusal;
    const state = sqlState(error);
    if (state === otherTransactionState) return this.endedEarly(error);
    if (!disconnected && state !== abortedState && !conflictStates.test(state)) return error;
    const stale = await this.#findStale(error);
    if (stale) return stale;
    if (disconnected) return this.#disconnected(error);
    if (state !== abortedState) return error;
    const message = "the transaction was rolled back, because a statement failed and the callback caught its error";
    return new RefusedError("aborted", message, { lock, cause: error });
  }

  /** An unarmed token still proves that the grants of lower ones have ended. It has written nothing, so a failure here is harmless. */
  async announceTokens(): Promise<void> {
    for (const [{ statements }, tokens] of this.#tokens) {
      for (const token of new Set(tokens)) {
        try {
          await this.#database.inquire(statements.announce(token));
        } catch (error) {
          if (sqlState(error) === "") return; // The database cannot be reached.
        }
      }
    }
  }

  endedEarly(cause?: unknown): InvalidError {
    const message = "the transaction ended early: the callback must not commit or roll back, and the transaction function must await it";
    return new InvalidError(message, { lock: this.#lock, cause });
  }

  #status(xid: string, limitMs?: number): Promise<CommitFacts> {
    return this.#database.inquire(this.#database.statements.status(xid), limitMs);
  }

  async #finalStatus(xid: string): Promise<CommitFacts> {
    const deadline = monotonicMs() + settleMs;
    for (let attempts = 1; ; attempts++) {
      const late = monotonicMs() > deadline;
      const facts = await this.#status(xid);
      if (facts.status !== "in progress" || late) return facts;
      await sleep(backoffMs(attempts, 200), new Cancellation());
    }
  }

  #replicated({ position }: CommitFacts): Promise<boolean> {
    const [token] = this.#tokens.get(this.#database)!;
    return this.#database.replicated(position, token!).catch(() => false);
  }

  /** Returns the refusal of a stale token, which another failure may be hiding. */
  async #findStale(cause?: unknown): Promise<RefusedError | undefined> {
    for (const [{ statements }, tokens] of this.#tokens) {
      for (const token of new Set(tokens)) {
        try {
          await this.#database.inquire(statements.judge(token));
        } catch (error) {
          if (sqlState(error) === staleState) return new RefusedError("stale", driverMessage(error), { lock: tokenOf(token).lock, cause: cause ?? error });
          if (sqlState(error) === "") return undefined; // The database cannot be reached.
        }
      }
    }
    return undefined;
  }

  #disconnected(cause: unknown): UnavailableError {
    const { idleLimitMs } = this.#database;
    let message = `the connection to PostgreSQL was lost (${driverMessage(cause)}), and nothing was committed`;
    if (idleLimitMs !== undefined) {
      const limit = `idle for ${idleLimitMs} ms: do slow work before it, or raise idleTimeoutMs`;
      message =
        sqlState(cause) === idleTimeoutState
          ? `PostgreSQL rolled the transaction back because it was ${limit}`
          : `${message}. That happens when a transaction is ${limit}`;
    }
    return new UnavailableError(message, { lock: this.#lock, cause });
  }
}
