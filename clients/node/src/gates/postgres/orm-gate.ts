import { InvalidError } from "../../errors.js";
import { checkFunction, checkKeys, invalid } from "../../validate.js";
import type { Fenced, Gate } from "../gate.js";
import { Database, type PostgresGateOptions } from "./database.js";
import { type ObservedPool, OrmCheckout } from "./pool.js";
import { type Driver, FencedTransaction } from "./transaction.js";

/** Runs `work` in a new transaction of an ORM, and commits if it resolves. `options` are those of `gate.transaction`. */
export type OrmTransaction<Tx, Options> = <T>(work: (tx: Tx) => Promise<T>, options?: Options) => PromiseLike<unknown>;

/** The options of an {@link OrmGate}. */
export interface OrmGateOptions<Tx> extends PostgresGateOptions {
  /** Runs a statement in `tx`, or outside any transaction if `tx` is undefined. It returns the ORM's result. */
  query: (sql: string, tx: Tx | undefined) => PromiseLike<unknown>;
  /**
   * The `pg.Pool` that you gave the ORM, or `null` if the ORM makes its own connections.
   * The gate keeps closed connections from crashing the process or filling the pool.
   */
  pool: ObservedPool | null;
}

/** Has PostgreSQL check fencing tokens when an ORM commits. The database needs `holdfast gate sql install`. */
export class OrmGate<Tx, Options = never> implements Gate {
  readonly #transaction: OrmTransaction<Tx, Options>;
  readonly #query: OrmGateOptions<Tx>["query"];
  readonly #database: Database;
  readonly #hasPool: boolean;

  // As a separate argument, the function lets TypeScript infer Tx before it checks `query`.
  constructor(transaction: OrmTransaction<Tx, Options>, options: OrmGateOptions<Tx>) {
    checkFunction("the ORM's transaction function, which is the first argument,", transaction);
    checkKeys("options", options, ["query", "pool", "schema", "idleTimeoutMs"]);
    const { query, pool } = options;
    checkFunction("query", query);
    if (pool !== null && (typeof pool?.on !== "function" || typeof pool.totalCount !== "number")) {
      throw invalid("pool", pool, "the pg.Pool that the ORM uses, or null if the ORM makes its own connections");
    }
    this.#transaction = transaction;
    this.#query = query;
    this.#hasPool = pool !== null;
    this.#database = new Database({ query: (sql) => query(sql, undefined), pool: pool ?? undefined, seesWarnings: () => false }, options);
  }

  /** Makes the database refuse older tokens, and ends the fenced transactions that still use them. */
  arm(fenced: Fenced): Promise<void> {
    return this.#database.arm(fenced);
  }

  /**
   * Runs `work` in a transaction of the ORM, and resolves only if that has committed while all tokens
   * were current. The work must not commit or roll back.
   *
   * @param fenced - A grant, the text of a token, a lock set or an array.
   * @param options - Passed on to the ORM's transaction function.
   * @throws `RefusedError` if a token was refused, and `OutcomeUnknownError` if the commit was not confirmed.
   */
  async transaction<T>(fenced: Fenced | Iterable<Fenced>, work: (tx: Tx) => T | PromiseLike<T>, options?: Options): Promise<T> {
    checkFunction("the callback", work);
    const [transaction, query] = [this.#transaction, this.#query];
    if (options !== undefined && transaction.length === 1) {
      throw new InvalidError("the gate's transaction function would ignore the options: give it a second parameter, without a default value");
    }
    const driver: Driver<Tx> = {
      query,
      // Some ORMs choose an overload by the number of arguments.
      transaction: (body) => (options === undefined ? transaction(body) : transaction(body, options)),
      checkout: this.#hasPool ? new OrmCheckout() : undefined,
    };
    return new FencedTransaction(this.#database, driver, fenced).run(work);
  }

  /**
   * Adds tokens to a running {@link transaction}. Its commit checks them all, and the statements
   * that follow write under the last one.
   */
  async carry(tx: Tx, fenced: Fenced | Iterable<Fenced>): Promise<void> {
    const transaction = FencedTransaction.of(tx);
    if (!transaction) {
      throw new InvalidError("carry did not get a running fenced transaction: take the lock outside any transaction, and then call gate.transaction");
    }
    await transaction.carry(this.#database, fenced);
  }
}
