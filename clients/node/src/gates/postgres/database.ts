import { Cancellation } from "../../cancellation.js";
import { monotonicMs } from "../../clock.js";
import { HoldfastError, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError } from "../../errors.js";
import { backoffMs, sleep, within } from "../../timers.js";
import { checkDuration } from "../../validate.js";
import { type Fenced, armWithinLease, tokenOf } from "../gate.js";
import { asRefusal, conflictStates, driverMessage, otherTransactionState, retryDisconnects, sqlState } from "./driver-errors.js";
import { type ObservedPool, explainSilence, observePool } from "./pool.js";
import { type ReplicationFacts, type ServerFacts, Statements, answerColumn, lockInsideState } from "./statements.js";

/** The options of both PostgreSQL gates. */
export interface PostgresGateOptions {
  /** The schema that `holdfast gate sql install` used. Default: `holdfast`. */
  schema?: string | undefined;
  /** How long a transaction may be idle before PostgreSQL ends it, which frees a paused holder's rows. Default: 1,500. */
  idleTimeoutMs?: number | undefined;
}

/** Runs one statement. */
export type Query = (sql: string) => PromiseLike<unknown>;

/** How long the standbys may take to confirm a commit that has returned. */
const standbyWaitMs = 3000;
/** How long a question about a finished transaction may take, including the wait for a connection. */
const inquiryMs = 15_000;
/** The schema or its functions do not exist. */
const notInstalledStates = /^(3F000|42883)$/;
/** Wrong credentials, database or privileges, which a retry would not change. */
const configurationStates = /^(28|3D|42)/;
/** A procedure tried to commit inside a transaction. */
const armInsideState = "2D000";

/** Runs a statement of {@link Statements} that has an answer, and finds that in any library's kind of result. */
export async function ask<Answer>(query: Query, sql: string): Promise<Answer> {
  let value = await query(sql);
  while (typeof value === "object" && value !== null) {
    const holder = value as Record<string, unknown>;
    value = Array.isArray(value) ? value[0] : (holder.rows ?? holder[answerColumn]);
  }
  if (typeof value !== "string") throw new InvalidError("the gate's query function returned no rows: want the result of the statement");
  return JSON.parse(value) as Answer;
}

/** A database with the gate's schema, and what the gate does there outside its transactions. */
export class Database {
  readonly statements: Statements;
  readonly #query: Query;
  readonly #pool: ObservedPool | undefined;
  /** When each held token was first armed, in microseconds of the server's clock. */
  readonly #armedAt = new Map<string, string>();

  /** @param query - Runs a statement outside any transaction. All of these can be repeated. */
  constructor(query: Query, pool: ObservedPool | undefined, { schema = "holdfast", idleTimeoutMs }: PostgresGateOptions) {
    this.statements = new Statements(schema, checkDuration("idleTimeoutMs", idleTimeoutMs, 1, 2 ** 31 - 1) ?? 1500);
    this.#query = (sql) => retryDisconnects(() => query(sql));
    this.#pool = pool;
    if (pool) observePool(pool);
  }

  explainSilence(): string {
    return explainSilence(this.#pool);
  }

  arm(fenced: Fenced): Promise<void> {
    return armWithinLease(fenced, () => this.#tryToArm(fenced), () => this.explainSilence());
  }

  async #tryToArm(fenced: Fenced): Promise<void> {
    const { token, lock } = tokenOf(fenced);
    let server;
    try {
      await this.#query(this.statements.arm(token));
      server = await ask<ServerFacts>(this.#query, this.statements.describeServer);
    } catch (cause) {
      const state = sqlState(cause);
      if (conflictStates.test(state)) throw new RefusedError("undrained", driverMessage(cause), { lock, cause });
      if (cause instanceof OutcomeUnknownError) throw new OutcomeUnknownError(cause.message, { lock });
      const error = this.explain(cause, lock);
      if (error instanceof HoldfastError || configurationStates.test(state)) throw error;
      throw new UnavailableError(`lock ${JSON.stringify(lock)} was not armed: ${driverMessage(cause)}`, { lock, cause });
    }
    if (server.standbys !== "" && !(await this.replicated(server.position, token))) {
      throw new OutcomeUnknownError("the synchronous standbys have not confirmed the arming", { lock });
    }
    if (typeof fenced !== "string" && !this.#armedAt.has(token)) {
      this.#armedAt.set(token, server.microseconds);
      Cancellation.of(fenced.signal).subscribe(() => this.#armedAt.delete(token));
    }
  }

  /** Adds tokens to the open transaction that `query` reaches. It need not return rows. */
  async carry(query: Query, tokens: readonly string[], lock: string | undefined): Promise<void> {
    try {
      for (const token of tokens) {
        const armedAt = this.#armedAt.get(token);
        if (armedAt !== undefined) await query(this.statements.requireBegunAfter(armedAt));
      }
      await query(this.statements.carry(tokens));
      await query(this.statements.describeTransaction());
    } catch (cause) {
      throw this.explain(cause, lock);
    }
  }

  /** Asks about a transaction that has ended. */
  async inquire<Answer>(sql: string): Promise<Answer> {
    const answer = await within(inquiryMs, ask<Answer>(this.#query, sql));
    if (answer === undefined) throw new UnavailableError(this.explainSilence());
    return answer;
  }

  /**
   * Reports whether the synchronous standbys have the WAL up to `position`. A commit also
   * succeeds when its wait for them is cancelled, with only a warning that ORMs do not show.
   */
  async replicated(position: string, token: string): Promise<boolean> {
    const deadline = monotonicMs() + standbyWaitMs;
    for (let attempts = 1; ; attempts++) {
      const late = monotonicMs() > deadline;
      const { standbys, count, hidden } = await this.inquire<ReplicationFacts>(this.statements.replication(position));
      const needed = standbys === "" ? 0 : Number(/^[^("]*?(\d+) *\(/.exec(standbys)?.[1] ?? 1);
      if (count >= needed) return !hidden || this.#passBarrier(token);
      if (late) return false;
      await sleep(backoffMs(attempts, 200), new Cancellation());
    }
  }

  async #passBarrier(token: string): Promise<boolean> {
    const passed = Promise.resolve(this.#query(this.statements.barrier(token))).then(() => true);
    return (await within(inquiryMs, passed)) ?? false;
  }

  /** Translates an error of the gate's own statements, if it is a refusal or a mistake in the program. */
  explain(cause: unknown, lock: string | undefined): unknown {
    const state = sqlState(cause);
    let mistake;
    if (notInstalledStates.test(state)) {
      mistake = `the database has no gate in schema ${JSON.stringify(this.statements.schemaName)}: run "holdfast gate sql install", or set schema`;
    } else if (state === otherTransactionState) {
      mistake = "the gate's statements did not run in one transaction: want an open transaction, not a pool or an idle connection";
    } else if (state === lockInsideState || state === armInsideState) {
      mistake = "a transaction was already open: take the lock and arm the gate outside the transaction that they protect";
    }
    return mistake === undefined ? (asRefusal(cause, lock) ?? cause) : new InvalidError(mistake, { lock, cause });
  }
}
