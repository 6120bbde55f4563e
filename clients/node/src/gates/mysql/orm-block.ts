import type { Cancellation } from "../../cancellation.js";
import { InvalidError } from "../../errors.js";
import { within } from "../../timers.js";
import type { Fenced } from "../gate.js";
import { withoutCache } from "../postgres/orms.js";
import type { Failure } from "../sql/block.js";
import { endedError } from "../sql/handle.js";
import { rollbackMs } from "../sql/waits.js";
import { explainCall, isDisconnect } from "./driver-errors.js";
import { JoinedBlock } from "./joined-block.js";
import type { Locations, Send } from "./location.js";
import { explainOrmSilence } from "./procedures.js";

/** How an ORM runs transactions and statements. */
export interface Orm<Tx> {
  transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown>;
  query(sql: string, tx: Tx | undefined): PromiseLike<unknown>;
}

/** The part of Sequelize's transaction that leads to mysql2's connection. */
interface SequelizeTransaction {
  connection?: { promise?(): { query: Send } };
}

/** A fenced block in a transaction of an ORM. Autocommit stays on, so only joining fences the statements after a deadlock. */
export class MySQLOrmBlock<Tx> extends JoinedBlock<Tx> {
  readonly #orm: Orm<Tx>;
  readonly #locations: Locations;
  #mayBeJoined = false;
  /** Reaches the connection after Sequelize has returned it to the pool, as it does at a deadlock. */
  #direct: { query: Send } | undefined;

  constructor(orm: Orm<Tx>, locations: Locations, fenced: Fenced | Iterable<Fenced>) {
    super(fenced, { isDisconnect, beginsOnOpen: false, explainSilence: explainOrmSilence });
    this.#orm = orm;
    this.#locations = locations;
  }

  protected transact(body: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> {
    return this.#orm.transaction(body);
  }

  protected handleOf(tx: Tx): Tx {
    return withoutCache(tx);
  }

  #sendIn(tx: Tx): Send {
    return (sql) => (this.guard.ended ? Promise.reject(endedError()) : this.#orm.query(sql, tx));
  }

  protected open(tx: Tx): Promise<void> {
    this.#mayBeJoined = true;
    this.#direct = (tx as SequelizeTransaction | undefined)?.connection?.promise?.();
    return this.calls.enter(this.#locations, this.#sendIn(tx));
  }

  protected async close(tx: Tx): Promise<void> {
    try {
      await this.#sendIn(tx)(this.calls.finish);
    } catch (cause) {
      throw explainCall(cause, this.lock);
    }
    this.#mayBeJoined = false;
    this.requireCommittable();
    this.committing = true;
  }

  protected async prepareRollback(tx: Tx, error: unknown): Promise<boolean> {
    const connected = await this.#release((sql) => this.#direct?.query(sql) ?? this.#sendIn(tx)(sql));
    this.#mayBeJoined = !connected;
    return !connected && isDisconnect(error);
  }

  protected override async explain(thrown: unknown, failure: Failure): Promise<unknown> {
    // The ORM has ended the transaction by itself, and its pool may hand out the same connection.
    if (this.#mayBeJoined && !failure.disconnected) await this.#release((sql) => this.#orm.query(sql, undefined));
    return super.explain(thrown, failure);
  }

  protected override async confirm(): Promise<void> {
    if (this.committing) return;
    const error = new InvalidError("the transaction ended early: the callback must not commit or roll back", { lock: this.lock });
    throw await this.explain(error, { error, disconnected: false });
  }

  protected async probe(late: Cancellation): Promise<void> {
    await late.race(this.calls.requireUnwritten((sql) => this.#orm.query(sql, undefined)));
    await late.race(Promise.resolve(this.#orm.transaction((tx) => this.calls.carry((sql) => this.#orm.query(sql, tx)))));
  }

  /** Reports whether the statement succeeded soon. */
  async #release(send: Send): Promise<boolean> {
    const sent = Promise.resolve(this.calls.release).then(send);
    return (await within(rollbackMs, sent.then(() => true, () => false))) ?? false;
  }
}
