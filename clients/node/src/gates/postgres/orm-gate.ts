import { InvalidError } from "../../errors.js";
import { checkFunction, checkKeys, invalid } from "../../validate.js";
import type { Fenced, Gate } from "../gate.js";
import { Database, type PostgresGateOptions } from "./database.js";
import type { ObservedPool } from "./pool.js";
import { type Driver, FencedTransaction } from "./transaction.js";

/** The functions of an ORM from which an {@link OrmGate} is built, and its options. */
export interface OrmGateOptions<Tx, Options = never> extends PostgresGateOptions {
  /** Runs `work` in a new transaction, and commits if it resolves. `options` are those of `gate.transaction`. */
  transaction: (work: (tx: Tx) => Promise<void>, options?: Options) => PromiseLike<unknown>;
  /** Runs a statement in `tx`, or outside any transaction if `tx` is undefined. It returns the ORM's result. */
  query: (sql: string, tx: Tx | undefined) => PromiseLike<unknown>;
  /**
   * The `pg.Pool` that you gave the ORM, or `null` if the ORM makes its own connections.
   * The gate listens for its errors, which would otherwise crash the process.
   */
  pool: ObservedPool | null;
}

/** Has PostgreSQL check fencing tokens when an ORM commits. The database needs `holdfast gate sql install`. */
export class OrmGate<Tx, Options = never> implements Gate {
  readonly #orm: OrmGateOptions<Tx, Options>;
  readonly #database: Database;

  constructor(options: OrmGateOptions<Tx, Options>) {
    checkKeys("options", options, ["transaction", "query", "pool", "schema", "idleTimeoutMs"]);
    const { transaction, query, pool } = options;
    checkFunction("transaction", transaction);
    checkFunction("query", query);
    if (pool !== null && (typeof pool?.on !== "function" || typeof pool.totalCount !== "number")) {
      throw invalid("pool", pool, "the pg.Pool that the ORM uses, or null if the ORM makes its own connections");
    }
    this.#orm = { transaction, query, pool };
    this.#database = new Database((sql) => query(sql, undefined), pool ?? undefined, options);
  }

  /** Makes the database refuse older tokens, and waits for their commits to finish. */
  arm(fenced: Fenced): Promise<void> {
    return this.#database.arm(fenced);
  }

  /**
   * Runs `work` in a transaction of the ORM, and resolves only if that has committed while all tokens
   * were current. The work must not commit or roll back, and should do nothing slow between statements.
   *
   * @param fenced - A grant, the text of a token, a lock set or an array.
   * @param options - Passed on to the ORM's transaction function.
   * @throws `RefusedError` if a token was refused, and `OutcomeUnknownError` if the commit was not confirmed.
   */
  async transaction<T>(fenced: Fenced | Iterable<Fenced>, work: (tx: Tx) => T | PromiseLike<T>, options?: Options): Promise<T> {
    checkFunction("the callback", work);
    const { transaction, query } = this.#orm;
    // Some ORMs choose an overload by the number of arguments.
    const driver: Driver<Tx> = { query, transaction: (body) => (options === undefined ? transaction(body) : transaction(body, options)) };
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
