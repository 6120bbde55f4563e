import { type Handle, type HandleGuard, type StatementObserver, endedError, isPlainPromise } from "../sql/handle.js";
import { Origin } from "./origin.js";

type Callable = (...args: unknown[]) => unknown;

interface SequelizeTransaction {
  sequelize: { addHook(name: "beforeQuery", hook: typeof redirect): unknown };
  connection: object;
  parent?: SequelizeTransaction;
  /** Set just before Sequelize sends COMMIT or ROLLBACK. */
  finished?: string;
}

interface QueryOptions {
  transaction?: SequelizeTransaction | null;
  completesTransaction?: boolean;
}

/** The connection's view for each fenced transaction on MySQL. */
const views = new WeakMap<object, { connection: object; origin: Origin }>();
const hooked = new WeakSet<object>();

/** Sends a statement through the view, if Sequelize's CLS has given it the transaction itself. Other transactions pass unchanged. */
function redirect({ transaction, completesTransaction }: QueryOptions, query: { connection: object }): void {
  let root = transaction;
  while (root?.parent) root = root.parent;
  const view = root ? views.get(root) : undefined;
  if (view && !view.origin.isOrm && !completesTransaction) query.connection = view.connection;
}

export function isSequelize(tx: unknown): tx is SequelizeTransaction {
  const { sequelize, connection } = (tx ?? {}) as Partial<SequelizeTransaction>;
  return sequelize !== undefined && typeof connection === "object" && connection !== null;
}

/** Sequelize's statements call no method of the transaction. They take its connection, so the handle offers a view of that. */
export function sequelizeHandle<Tx extends SequelizeTransaction>(tx: Tx, guard: HandleGuard, observer: StatementObserver | undefined): Handle<Tx> {
  let blockFailed = false;
  const connection = new Proxy(tx.connection, {
    get(target, key): unknown {
      const value = boundProperty(target, key);
      if (typeof value !== "function" || (key !== "query" && key !== "execute")) return value;
      return (...args: unknown[]) => {
        // Sequelize's own check of `finished` misses the statements of a nested transaction.
        if (blockFailed || tx.finished) throw endedError();
        return observer ? sendObserved(value as Callable, args, observer) : (value as Callable)(...args);
      };
    },
  });
  const view = new Proxy(tx, {
    get: (target, key) => (key === "connection" ? connection : boundProperty(target, key)),
    // At a deadlock, Sequelize rolls back and marks the transaction as finished. A sealed handle refuses
    // that rollback, and with the mark Sequelize would never return the connection to its pool.
    set: (target, key, value) => (key === "finished" && guard.sealed) || Reflect.set(target, key, value),
  });
  const origin = new Origin(guard);
  if (observer) {
    views.set(tx, { connection, origin });
    if (!hooked.has(tx.sequelize)) tx.sequelize.addHook("beforeQuery", redirect);
    hooked.add(tx.sequelize);
  }
  return {
    tx: view,
    run: (callback) => origin.runAsCallback(callback),
    settle(succeeded) {
      blockFailed = !succeeded;
    },
  };
}

/** Methods must run on the original, because the pool would not recognize a view of its connection. */
function boundProperty(target: object, key: string | symbol): unknown {
  const value: unknown = Reflect.get(target, key);
  return typeof value === "function" && key !== "constructor" ? value.bind(target) : value;
}

/** mysql2 takes a callback, and MariaDB's driver returns a promise. */
function sendObserved(send: Callable, args: unknown[], observer: StatementObserver): unknown {
  const callback = args.at(-1);
  if (typeof callback === "function") {
    return send(...args.slice(0, -1), (error: unknown, ...results: unknown[]) => {
      if (error) observer.failed(error);
      else observer.ran();
      (callback as Callable)(error, ...results);
    });
  }
  const sent = send(...args);
  if (isPlainPromise(sent)) sent.then(() => observer.ran(), (error) => observer.failed(error));
  return sent;
}
