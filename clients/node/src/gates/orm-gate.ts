import { InvalidError } from "../errors.js";
import { checkFunction, checkKeys, invalid, invalidText } from "../validate.js";
import type { Fenced, Gate } from "./gate.js";
import { isSyntaxError } from "./mysql/driver-errors.js";
import { JoinedBlock } from "./mysql/joined-block.js";
import { Locations } from "./mysql/location.js";
import { MySQLOrmBlock } from "./mysql/orm-block.js";
import { armThroughOrm } from "./mysql/procedures.js";
import { Safety } from "./mysql/safety.js";
import { Database, type PostgresGateOptions } from "./postgres/database.js";
import { type ObservedPool, OrmCheckout } from "./postgres/pool.js";
import { FencedTransaction } from "./postgres/transaction.js";

/** Runs `work` in a new transaction of an ORM, and commits if it resolves. `options` are those of `gate.transaction`. */
export type OrmTransaction<Tx, Options> = <T>(work: (tx: Tx) => Promise<T>, options?: Options) => PromiseLike<unknown>;

/** The options of an {@link OrmGate}. */
export interface OrmGateOptions<Tx> extends PostgresGateOptions {
  /** Runs a statement in `tx`, or outside any transaction if `tx` is undefined. It returns the ORM's result. */
  query: (sql: string, tx: Tx | undefined) => PromiseLike<unknown>;
  /**
   * The `pg.Pool` that you gave the ORM, or `null` if the ORM makes its own connections. Prisma on PostgreSQL needs one.
   * The gate keeps closed connections from crashing the process or filling the pool.
   */
  pool: ObservedPool | null;
  /** The default is "postgres". "mysql" includes MariaDB, and needs `pool: null`. */
  dialect?: "postgres" | "mysql" | undefined;
}

/** Has PostgreSQL or MySQL check fencing tokens when an ORM commits. The database needs `holdfast gate sql install`. */
export class OrmGate<Tx, Options = never> implements Gate {
  readonly #transaction: OrmTransaction<Tx, Options>;
  readonly #query: OrmGateOptions<Tx>["query"];
  /** Absent on MySQL. */
  readonly #database: Database | undefined;
  readonly #hasPool: boolean;
  readonly #locations = new Locations();
  readonly #safety = new Safety();

  // As a separate argument, the function lets TypeScript infer Tx before it checks `query`.
  constructor(transaction: OrmTransaction<Tx, Options>, options: OrmGateOptions<Tx>) {
    checkFunction("the ORM's transaction function, which is the first argument,", transaction);
    checkKeys("options", options, ["query", "pool", "dialect", "schema", "idleTimeoutMs"]);
    const { query, pool, dialect = "postgres" } = options;
    checkFunction("query", query);
    if (dialect !== "postgres" && dialect !== "mysql") {
      throw invalidText("dialect", dialect, "is not supported", '"postgres" or "mysql"');
    }
    if (dialect === "mysql" && (pool !== null || options.schema !== undefined || options.idleTimeoutMs !== undefined)) {
      throw new InvalidError("on MySQL, the gate needs pool: null, and has no schema or idleTimeoutMs");
    }
    if (pool !== null && (typeof pool?.on !== "function" || typeof pool.totalCount !== "number")) {
      throw invalid("pool", pool, "the pg.Pool that the ORM uses, or null if the ORM makes its own connections");
    }
    this.#transaction = transaction;
    this.#query = query;
    this.#hasPool = pool !== null;
    if (dialect === "mysql") return;
    this.#database = new Database({ query: (sql) => query(sql, undefined), pool: pool ?? undefined, seesWarnings: () => false }, options);
  }

  /** Makes the database refuse older tokens, and ends the fenced transactions that still use them. */
  arm(fenced: Fenced): Promise<void> {
    if (this.#database) return this.#database.arm(fenced).catch(adviseDialect);
    return armThroughOrm(fenced, this.#locations, this.#safety, (sql) => this.#query(sql, undefined));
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
    const driver = {
      query,
      // Some ORMs choose an overload by the number of arguments.
      transaction: (body: (tx: Tx) => Promise<unknown>) => (options === undefined ? transaction(body) : transaction(body, options)),
      checkout: this.#hasPool ? new OrmCheckout() : undefined,
    };
    return (this.#database ? new FencedTransaction<Tx>(this.#database, driver, fenced) : new MySQLOrmBlock(driver, this.#locations, this.#safety, fenced)).run(work);
  }

  /**
   * Adds tokens to a running {@link transaction}. Its commit checks them all, and the statements
   * that follow write under the last one. On MySQL, it accepts only those that the transaction began with.
   */
  async carry(tx: Tx, fenced: Fenced | Iterable<Fenced>): Promise<void> {
    if (!this.#database) return JoinedBlock.requireCarried(tx, fenced);
    const transaction = FencedTransaction.of(tx);
    if (!transaction) {
      throw new InvalidError("carry did not get a running fenced transaction: take the lock outside any transaction, and then call gate.transaction");
    }
    await transaction.carry(this.#database, fenced);
  }
}

function adviseDialect(cause: unknown): never {
  if (!isSyntaxError(cause) && !(cause instanceof Error && isSyntaxError(cause.cause))) throw cause;
  throw new InvalidError('the database is MySQL or MariaDB: give OrmGate the option dialect: "mysql"', { cause });
}
