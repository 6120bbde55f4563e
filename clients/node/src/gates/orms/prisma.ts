import { AsyncLocalStorage } from "node:async_hooks";
import { isLockTimeout } from "../mysql/driver-errors.js";
import { type Handle, type HandleGuard, type StatementObserver, endedError } from "../sql/handle.js";
import { Turns } from "./turns.js";

type Callable = (...args: unknown[]) => unknown;

const promiseMethods = new Set<unknown>(["then", "catch", "finally"]);
/** The operations of a model that only read. */
const reads = /^(find|count$|aggregate$|groupBy$)/;
/** The property that tells whether a followed operation may write. */
const mayWrite = Symbol("mayWrite");

/** The handle whose operation is running the current code, which is then a client extension. */
const enclosing = new AsyncLocalStorage<object>();

interface PrismaTransaction {
  $queryRawUnsafe(text: string): PromiseLike<unknown>;
}

export function isPrisma(tx: unknown): tx is PrismaTransaction {
  return hasMethod(tx, "$queryRawUnsafe");
}

/**
 * Follows the operations of Prisma's models. One operation may send many statements, and Prisma
 * checks only before the first that the transaction is open. So the block waits for those that have begun.
 */
export class PrismaHandle<Tx extends PrismaTransaction> implements Handle<Tx> {
  readonly tx: Tx;
  readonly #guard: HandleGuard;
  readonly #observer: StatementObserver | undefined;
  readonly #query: (text: string) => Promise<unknown>;
  readonly #turns: Turns;
  /** The ends of the unfinished operations. They never reject. */
  readonly #running = new Set<Promise<void>>();
  #lastWrite: Promise<void> | undefined;
  /** The end of the latest write, and of the reads that followed it. */
  #sinceLastWrite: Promise<void>[] = [];
  #lastList: Promise<unknown> = Promise.resolve();
  #modelOperations = 0;
  #sentInTurn = 0;
  #inFlight = 0;
  #blockFailed = false;

  constructor(tx: Tx, guard: HandleGuard, observer: StatementObserver | undefined) {
    this.#guard = guard;
    this.#observer = observer;
    this.#query = (text) => this.#send(tx.$queryRawUnsafe(text));
    this.#turns = new Turns(() => this.#query("SELECT 1"));
    this.tx = this.#view(tx);
  }

  get isSending(): boolean {
    return this.#modelOperations > 0;
  }

  async settle(succeeded: boolean): Promise<void> {
    this.#blockFailed = !succeeded;
    while (this.#running.size > 0) await Promise.all(this.#running);
  }

  /** Returns a view of the client or a model. An extension's methods get the view as `this`. */
  #view<T extends object>(original: T): T {
    const models = new Map<string | symbol, object>();
    return new Proxy(original, {
      get: (target, key): unknown => {
        const value: unknown = Reflect.get(target, key);
        if (typeof value === "function" && key === "$transaction") return (...args: unknown[]) => this.#nest((value as Callable).bind(target), args);
        if (typeof value === "function") {
          const apply = (method: Callable, self: unknown, args: unknown[]): unknown => this.#follow(Reflect.apply(method, self, args), String(key));
          return new Proxy(value as Callable, { apply });
        }
        if (!hasMethod(value, "findMany")) return value;
        if (!models.has(key)) models.set(key, this.#view(value));
        return models.get(key);
      },
    });
  }

  /** Prisma 7 nests transactions. One takes either a callback, which gets a client of its own, or a list of operations. */
  #nest(transact: Callable, [work, ...options]: unknown[]): unknown {
    if (typeof work === "function") return transact((inner: object) => (work as Callable)(this.#view(inner)), ...options);
    if (!Array.isArray(work) || !work.some(isWrite)) return transact(work, ...options);
    // Prisma would commit a list on another connection, with no check. It also allows only one nested callback at a time.
    const result = this.#lastList.then(() => transact(() => runInOrder(work)));
    this.#lastList = result.catch(() => {});
    return result;
  }

  /** An operation begins when it is first awaited. Its other methods select a relation. */
  #follow(operation: unknown, name: string): unknown {
    if (!isOperation(operation)) return operation;
    let begun: Promise<unknown> | undefined;
    return new Proxy(operation, {
      get: (target, key): unknown => {
        if (key === mayWrite) return !reads.test(name);
        const value: unknown = Reflect.get(target, key);
        if (typeof value !== "function" || key === "constructor") return value;
        return (...args: unknown[]): unknown => {
          if (!promiseMethods.has(key)) return this.#follow(Reflect.apply(value, target, args), name);
          begun ??= this.#begin(operation, name);
          return Reflect.apply(Reflect.get(begun, key) as Callable, begun, args);
        };
      },
    });
  }

  #begin(operation: PromiseLike<unknown>, name: string): Promise<unknown> {
    // An extension may use the handle while its own operation runs, and must not wait for that.
    const isInner = enclosing.getStore() === this;
    if (this.#guard.sealed && (!isInner || this.#running.size === 0)) return Promise.reject(this.#guard.disconnect ?? endedError());
    const observer = isInner ? undefined : this.#observer;
    const isRead = reads.test(name);
    const result = observer ? this.#sendInTurn(operation, name, observer) : this.#sendObserved(operation);
    const isOfModel = !/^[$_]/.test(name);
    const forget = (): void => {
      this.#running.delete(end);
      if (isOfModel) this.#modelOperations--;
    };
    const end = result.then(forget, forget);
    this.#running.add(end);
    if (isOfModel) this.#modelOperations++;
    if (observer && isRead) {
      this.#sinceLastWrite.push(end);
    } else if (observer) {
      this.#lastWrite = end;
      this.#sinceLastWrite = [end];
    }
    return result;
  }

  /**
   * On MySQL, a write runs alone. Otherwise its statements could be queued behind one that loses
   * a deadlock, and nothing would show whether they had committed. Reads overlap, so that Prisma can merge them.
   */
  async #sendInTurn(operation: PromiseLike<unknown>, name: string, observer: StatementObserver): Promise<unknown> {
    const earlierConflict = observer.conflict;
    await this.#turns.wait(reads.test(name) ? this.#lastWrite : Promise.all(this.#sinceLastWrite));
    if (observer.deadlock) throw observer.deadlock;
    const { conflict } = observer;
    if (conflict && conflict !== earlierConflict && (await this.#rollsBack(conflict))) throw conflict;
    if (this.#blockFailed) throw endedError();
    const overlapsEarlier = this.#inFlight > 0;
    const number = ++this.#sentInTurn;
    this.#inFlight++;
    try {
      const sent = this.#sendObserved(operation);
      void this.#turns.watch(sent);
      return await sent;
    } catch (error) {
      // Prisma may report operations that overlap in another order than the server ran them.
      if (overlapsEarlier || number < this.#sentInTurn) observer.ran();
      throw error;
    } finally {
      this.#inFlight--;
    }
  }

  async #sendObserved(operation: PromiseLike<unknown>): Promise<unknown> {
    try {
      const result = await this.#send(operation);
      this.#observer?.ran();
      return result;
    } catch (error) {
      this.#observer?.failed(error);
      throw error;
    }
  }

  /** By default, a lock timeout undoes only its own statement, so the operations behind it can go on. */
  async #rollsBack(conflict: Error): Promise<boolean> {
    if (!isLockTimeout(conflict)) return true;
    const rows = await this.#query("SELECT 1 FROM DUAL WHERE @@innodb_rollback_on_timeout");
    return !Array.isArray(rows) || rows.length > 0;
  }

  #send(operation: PromiseLike<unknown>): Promise<unknown> {
    return enclosing.run(this, () => new Promise((resolve, reject) => void operation.then(resolve, reject)));
  }
}

async function runInOrder(operations: unknown[]): Promise<unknown[]> {
  const results = [];
  for (const operation of operations) results.push(await operation);
  return results;
}

function isWrite(value: unknown): boolean {
  return isOperation(value) && Reflect.get(value, mayWrite) === true;
}

function isOperation(value: unknown): value is PromiseLike<unknown> {
  return hasMethod(value, "then") && Reflect.get(value, Symbol.toStringTag) === "PrismaPromise";
}

function hasMethod(value: unknown, name: string): value is object {
  return typeof value === "object" && value !== null && typeof Reflect.get(value, name) === "function";
}
