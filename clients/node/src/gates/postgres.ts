import { HoldfastError, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError, messageOf } from "../errors.js";
import { checkDuration, checkFunction, checkKeys, invalid } from "../validate.js";
import { type Fenced, type Gate, armWithinLease, tokenOf } from "./gate.js";
import { Carried } from "./postgres-carried.js";
import { Checkout, type PostgresConnection, type PostgresPool, sqlState } from "./postgres-connection.js";

/** The options of a {@link PostgresGate}. */
export interface PostgresGateOptions {
  /** The schema that `holdfast gate sql install` used. Default: `holdfast`. */
  schema?: string | undefined;
  /** How long a transaction may be idle before PostgreSQL ends it, which frees a paused holder's rows. Default: 1,500. */
  idleTimeoutMs?: number | undefined;
}

/** The options of a transaction. */
export interface TransactionOptions {
  /** Default: the database's. */
  isolation?: "read committed" | "repeatable read" | "serializable" | undefined;
}

/** Runs one statement in an open transaction: a `pg` client, or a function that calls an ORM. */
export type SqlExecutor = { query(sql: string): PromiseLike<unknown> } | ((sql: string) => PromiseLike<unknown>);

const refusalKinds = new Map([
  ["ZHF01", "stale"],
  ["ZHF10", "malformed"],
  ["ZHF11", "malformed"],
  ["ZHF12", "domain"],
  ["ZHF13", "lock"],
  ["ZHF14", "slot"],
  ["ZHF15", "stale"],
  ["ZHF16", "fork"],
  ["ZHF17", "shared"],
  ["ZHF18", "revocation"],
  ["ZHF19", "unarmed"],
  ["ZHF20", "bad-record"],
  ["ZHF21", "expired"],
  ["ZHF22", "template"],
]);
const isolationLevels = ["read committed", "repeatable read", "serializable"];
const abortedState = "25P02";
const idleTimeoutState = "25P03";
/** A conflict or lock timeout. When arming, it means that an older commit has not finished. */
const conflictStates = /^(40001|40P01|55P03)$/;
/** The schema or its functions do not exist. */
const notInstalledStates = /^(3F000|42883)$/;
/** Errors about the connection or the server, after which a commit may have happened. */
const uncertainStates = /^(08|40003|53|57|58|XX)/;

/** Has PostgreSQL check fencing tokens at commit. The database needs `holdfast gate sql install`. */
export class PostgresGate<Connection extends PostgresConnection = PostgresConnection> implements Gate {
  readonly #pool: PostgresPool<Connection>;
  readonly #schema: string;
  readonly #idleTimeoutMs: number;

  /** @param pool - A `pg.Pool`. */
  constructor(pool: PostgresPool<Connection>, options: PostgresGateOptions = {}) {
    // A pg.Client also has connect(), but it connects only once.
    if (typeof pool?.connect !== "function" || "connectionParameters" in pool) {
      throw new InvalidError("the gate's first argument is not a pool: want a pg.Pool");
    }
    checkKeys("options", options, ["schema", "idleTimeoutMs"]);
    const { schema = "holdfast" } = options;
    if (typeof schema !== "string" || schema === "" || schema.includes("\0")) throw invalid("schema", schema, "the name of a schema");
    this.#pool = pool;
    this.#schema = `"${schema.replaceAll('"', '""')}"`;
    this.#idleTimeoutMs = checkDuration("idleTimeoutMs", options.idleTimeoutMs, 1, 2 ** 31 - 1) ?? 1500;
  }

  /** Makes the database refuse older tokens, and waits for their commits to finish. */
  arm(fenced: Fenced): Promise<void> {
    return armWithinLease(fenced, async (signal) => {
      const { token, lock } = tokenOf(fenced);
      const checkout = await Checkout.from(this.#pool);
      try {
        signal.throwIfAborted();
        await checkout.connection.query(`CALL ${this.#schema}.holdfast_arm('${token}')`);
      } catch (cause) {
        await checkout.rollBack();
        if (conflictStates.test(sqlState(cause) ?? "")) throw new RefusedError("undrained", messageOf(cause), { lock, cause });
        throw this.#explain(this.#explainOwn(cause), checkout, lock);
      } finally {
        checkout.release();
      }
      if (checkout.unreplicated) throw new OutcomeUnknownError("the synchronous standbys have not confirmed the arming", { lock });
    });
  }

  /**
   * Runs `work` in a transaction that commits only if all tokens are still current. The
   * work must not commit or roll back, and should do nothing slow between statements.
   *
   * @param fenced - A grant, the text of a token, a lock set or an array.
   * @throws `RefusedError` if a token was refused, and `OutcomeUnknownError` if the commit was not confirmed.
   */
  async transaction<T>(
    fenced: Fenced | Iterable<Fenced>,
    work: (tx: Connection) => T | PromiseLike<T>,
    options: TransactionOptions = {},
  ): Promise<T> {
    checkFunction("the callback", work);
    const begin = beginStatement(options);
    const all = listOf(fenced);
    const carry = this.#carryStatement(all);
    const lock = soleLock(all);
    const checkout = await Checkout.from(this.#pool);
    try {
      let result: T, carried: Carried;
      try {
        await checkout.connection.query(`${begin}; ${carry}`).catch((error: unknown) => Promise.reject(this.#explainOwn(error)));
        [result, carried] = await Carried.during(checkout.connection, () => work(checkout.connection));
        all.forEach(tokenOf); // Commit nothing under a lock that is known to be lost.
        if (checkout.failure !== undefined) throw checkout.failure as Error;
        await carryAgain(checkout.connection, carried, lock);
      } catch (error) {
        await checkout.rollBack();
        throw this.#explain(error, checkout, lock);
      }
      await this.#commit(checkout, lock);
      return result;
    } finally {
      checkout.release();
    }
  }

  /**
   * Adds tokens to an open transaction, such as an ORM's. Its commit checks them all, and
   * the statements that follow write under the last one. Except in a callback of
   * {@link transaction}, a rollback to an earlier savepoint undoes the call, so make it
   * outside of savepoints.
   */
  async carry(tx: SqlExecutor, fenced: Fenced | Iterable<Fenced>): Promise<void> {
    if (typeof tx !== "function" && typeof tx?.query !== "function") throw invalid("the transaction", tx, "a function, or an object with query()");
    const all = listOf(fenced);
    const run = typeof tx === "function" ? tx : (sql: string) => tx.query(sql);
    const carried = Carried.of(tx) ?? (Carried.any ? await Carried.behind(run) : undefined);
    try {
      const statement = this.#carryStatement(all);
      carried?.statements.push(statement);
      await run(statement);
    } catch (error) {
      if (carried) carried.failure ??= error;
      throw error instanceof HoldfastError ? error : (refusalOf(error, soleLock(all)) ?? this.#explainOwn(error));
    }
  }

  /** Tokens are literals, because placeholders differ between libraries. `tokenOf` admits no quotes. */
  #carryStatement(all: readonly Fenced[]): string {
    const tokens = all.map((fenced) => `'${tokenOf(fenced).token}'`).join(", ");
    return `SELECT ${this.#schema}.holdfast_carry(token, '${this.#idleTimeoutMs} ms') FROM unnest(ARRAY[${tokens}]) AS token`;
  }

  async #commit(checkout: Checkout<Connection>, lock: string | undefined): Promise<void> {
    let command;
    try {
      ({ command } = await checkout.connection.query("COMMIT"));
    } catch (cause) {
      const state = sqlState(cause) ?? sqlState(checkout.failure);
      if (state === undefined || uncertainStates.test(state)) {
        checkout.failure ??= cause;
        throw new OutcomeUnknownError(`the commit may or may not have happened: ${messageOf(cause)}`, { lock, cause });
      }
      await checkout.rollBack();
      throw this.#explain(cause, checkout, lock);
    }
    // After a failed statement, COMMIT succeeds with the tag ROLLBACK.
    if (command !== "COMMIT") {
      throw new RefusedError("aborted", "the transaction was rolled back, because a statement failed and the callback caught its error", { lock });
    }
    if (checkout.outsideTransaction) throw new InvalidError("the callback ended the transaction itself: it must not commit or roll back", { lock });
    if (checkout.unreplicated) {
      throw new OutcomeUnknownError("committed on the primary, but the synchronous standbys have not confirmed it", { lock });
    }
  }

  /** Translates refusals and lost connections. Other errors are the caller's own, and stay as they are. */
  #explain(error: unknown, { failure }: Checkout<Connection>, lock: string | undefined): unknown {
    const refusal = refusalOf(error, lock);
    if (refusal || failure === undefined || error instanceof HoldfastError) return refusal ?? error;
    const idle = [error, failure].some((cause) => sqlState(cause) === idleTimeoutState);
    const message = idle
      ? `PostgreSQL rolled the transaction back because it was idle for ${this.#idleTimeoutMs} ms: do slow work before it, or raise idleTimeoutMs`
      : `the connection to PostgreSQL was lost, and nothing was committed: ${messageOf(failure)}`;
    return new UnavailableError(message, { lock, cause: error });
  }

  /** Translates an error of the gate's own statements. */
  #explainOwn(cause: unknown): unknown {
    if (!notInstalledStates.test(sqlState(cause) ?? "")) return cause;
    return new InvalidError(`the database has no gate in schema ${this.#schema}: run "holdfast gate sql install", or set schema`, { cause });
  }
}

/** Queues the checks of the carried tokens again, in case a rollback to a savepoint has discarded them. */
async function carryAgain(connection: PostgresConnection, { statements, failure }: Carried, lock: string | undefined): Promise<void> {
  if (failure !== undefined) {
    throw new RefusedError("aborted", `carry failed, and the callback caught its error: ${messageOf(failure)}`, { lock, cause: failure });
  }
  if (statements.length === 0) return;
  try {
    await connection.query(statements.join("; "));
  } catch (error) {
    if (sqlState(error) !== abortedState) throw error; // The commit reports an aborted transaction.
  }
}

function refusalOf(cause: unknown, lock: string | undefined): RefusedError | undefined {
  const kind = refusalKinds.get(sqlState(cause) ?? "");
  return kind === undefined ? undefined : new RefusedError(kind, messageOf(cause), { lock, cause });
}

function beginStatement(options: TransactionOptions): string {
  checkKeys("options", options, ["isolation"]);
  const { isolation } = options;
  if (isolation === undefined) return "BEGIN";
  if (!isolationLevels.includes(isolation)) throw invalid("isolation", isolation, `one of: ${isolationLevels.join(", ")}`);
  return `BEGIN ISOLATION LEVEL ${isolation}`;
}

function listOf(fenced: Fenced | Iterable<Fenced>): Fenced[] {
  if (typeof fenced !== "object" || fenced === null || !(Symbol.iterator in fenced)) return [fenced];
  const all = [...fenced];
  if (all.length === 0) throw new InvalidError("the list of grants is empty: want at least one");
  return all;
}

function soleLock([first, ...others]: readonly Fenced[]): string | undefined {
  if (first === undefined || others.length > 0) return undefined;
  return typeof first === "string" ? tokenOf(first).lock : first.lock;
}
