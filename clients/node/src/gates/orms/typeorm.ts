import { monotonicMs } from "../../clock.js";
import { InvalidError } from "../../errors.js";
import { setImmediate } from "../../runtime.js";
import { type Handle, type HandleGuard, type StatementObserver, endedError, nextTurn } from "../sql/handle.js";
import { rollbackMs } from "../sql/waits.js";
import { Origin } from "./origin.js";

interface QueryRunner {
  rollbackTransaction(): Promise<void>;
}

interface TypeOrmManager {
  queryRunner: QueryRunner;
  dataSource?: { subscribers: object[] };
  /** The name of `dataSource` before TypeORM 1. */
  connection?: { subscribers: object[] };
}

interface TypeOrmEvent {
  queryRunner: QueryRunner;
  query?: string;
  success?: boolean;
  error?: unknown;
}

/** TypeORM's own statements. No event comes after all before-commit hooks and before COMMIT. */
const endsTransaction = /^(COMMIT|ROLLBACK)$/;
const controlsTransaction = /^(COMMIT|ROLLBACK|SAVEPOINT|RELEASE SAVEPOINT)\b/;

/** The latest block on each query runner. */
const handles = new WeakMap<QueryRunner, TypeOrmHandle<TypeOrmManager>>();

/** Sees every statement of a data source. Other transactions have no handle, and pass unchanged. */
const subscriber = {
  beforeQuery: (event: TypeOrmEvent) => handles.get(event.queryRunner)?.admit(event.query ?? ""),
  afterQuery: (event: TypeOrmEvent) => handles.get(event.queryRunner)?.noteAnswer(event),
  afterTransactionStart: (event: TypeOrmEvent) => handles.get(event.queryRunner)?.noteNesting(1),
  afterTransactionCommit: (event: TypeOrmEvent) => handles.get(event.queryRunner)?.noteNesting(-1),
  afterTransactionRollback: (event: TypeOrmEvent) => handles.get(event.queryRunner)?.noteNesting(-1),
};

export function isTypeOrm(tx: unknown): tx is TypeOrmManager {
  const { queryRunner, dataSource } = (tx ?? {}) as Partial<TypeOrmManager>;
  return typeof queryRunner?.rollbackTransaction === "function" && Array.isArray((dataSource ?? (tx as TypeOrmManager).connection)?.subscribers);
}

/**
 * Stops the statements of repositories, `save` and subscribers, which call no method of the handle. It does so
 * as a subscriber. A proxy for the query runner would break commit hooks that recognize their transaction by it.
 */
export class TypeOrmHandle<Tx extends TypeOrmManager> implements Handle<Tx> {
  readonly #guard: HandleGuard;
  readonly #observer: StatementObserver | undefined;
  readonly #origin: Origin;
  readonly #hasCommitHooks: boolean;
  #unanswered = 0;
  /** Negative once the transaction itself has ended. */
  #openSavepoints = 0;
  #stopped = false;
  /** Whether a before-commit hook may be waiting for a task of the callback, which must then go on until COMMIT. */
  #hooksMayWait = false;

  constructor(
    readonly tx: Tx,
    guard: HandleGuard,
    observer: StatementObserver | undefined,
  ) {
    this.#guard = guard;
    this.#observer = observer;
    this.#origin = new Origin(guard);
    const { subscribers } = (tx.dataSource ?? tx.connection)!;
    if (!subscribers.includes(subscriber)) subscribers.push(subscriber);
    this.#hasCommitHooks = subscribers.some((other) => "beforeTransactionCommit" in other);
    handles.set(tx.queryRunner, this);
  }

  run<T>(callback: () => T): T {
    return this.#origin.runAsCallback(callback);
  }

  async settle(succeeded: boolean): Promise<void> {
    // A `save` that the callback did not await gets to finish, so that not just half of it commits.
    if (succeeded) await this.#untilQuiet();
    this.#stopped = true;
    this.#hooksMayWait = succeeded && this.#hasCommitHooks && this.#openSavepoints === 0;
    // Another subscriber may be holding a statement back, which ROLLBACK would overtake.
    if (this.#unanswered > 0 || !succeeded) await this.#untilQuiet();
    if (this.#openSavepoints <= 0 || this.#observer?.deadlock) return;
    // TypeORM would end only the innermost savepoint, and return the connection to its pool inside the transaction.
    for (let open = this.#openSavepoints; open > 0; open--) await this.tx.queryRunner.rollbackTransaction().catch(() => {});
    if (succeeded) throw new InvalidError("the callback left a nested transaction open, so nothing was committed: await it before returning");
  }

  /** Rejects a statement that might run outside the transaction. */
  admit(query: string): Promise<void> | undefined {
    if (this.#guard.ended) return undefined;
    if (!this.#origin.isOrm) {
      if (this.#observer?.deadlock) return Promise.reject(this.#observer.deadlock);
      const isForHooks = this.#hooksMayWait && !this.#observer?.conflict && !controlsTransaction.test(query);
      if (this.#stopped && !isForHooks) return Promise.reject(endedError());
    } else if (this.#hooksMayWait && endsTransaction.test(query)) {
      return this.#admitEnd();
    }
    this.#unanswered++;
    return undefined;
  }

  async #admitEnd(): Promise<void> {
    this.#hooksMayWait = false;
    if (this.#unanswered > 0) await this.#untilQuiet();
    this.#unanswered++;
  }

  noteAnswer({ success, error }: TypeOrmEvent): void {
    this.#unanswered--;
    if (this.#openSavepoints < 0) return;
    if (!success) this.#observer?.failed(error);
    else if (!this.#origin.isOrm) this.#observer?.ran();
  }

  noteNesting(change: number): void {
    this.#openSavepoints += change;
  }

  /** The wait is limited, because no event reports a statement that another subscriber has rejected. */
  async #untilQuiet(): Promise<void> {
    const deadline = monotonicMs() + rollbackMs;
    await new Promise((resolve) => setImmediate(resolve)); // A timer would slow every block by a millisecond.
    while (this.#unanswered > 0 && monotonicMs() < deadline) await nextTurn();
  }
}
