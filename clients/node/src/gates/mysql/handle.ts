import { EventEmitter } from "node:events";
import type { Cancellation } from "../../cancellation.js";
import { InvalidError } from "../../errors.js";
import { type HandleGuard, isPlainPromise } from "../sql/handle.js";

/** The block that a handle belongs to. */
interface Owner {
  guard: HandleGuard;
  broken: Cancellation;
  /** Gets the error of each statement that returns a promise. */
  onFailure: (error: unknown) => void;
}

const statementMethods = new Set<unknown>(["query", "execute", "prepare"]);
/** The other methods could end the transaction, reset its session, or give it to the pool's next user. */
const harmlessMethods = new Set<unknown>(["escape", "escapeId", "format", "raw", "ping", "unprepare", "pause", "resume"]);

/**
 * Returns the view of a connection or prepared statement that the callback may use.
 *
 * @param takesCallbacks - Set for `tx.connection`, through which mysql2 offers callbacks and streams.
 */
export function restrict<T extends object>(original: T, owner: Owner, takesCallbacks = false): T {
  const { guard, broken, onFailure } = owner;
  const call = (key: string | symbol, method: (...args: unknown[]) => unknown, args: unknown[]): unknown => {
    const closesStatement = key === "close" && !("query" in original);
    if (harmlessMethods.has(key) || closesStatement) return method.apply(original, args);
    if (!statementMethods.has(key) || (takesCallbacks && key === "prepare")) {
      throw new InvalidError(`${String(key)}() is not allowed in a fenced transaction: the gate begins it, ends it and releases its connection`);
    }
    const hasCallback = typeof args.at(-1) === "function";
    if (hasCallback && !takesCallbacks) throw new InvalidError(`tx.${String(key)}() takes no callback: await its result, or use tx.connection`);
    const result = method.apply(original, args);
    if (isPlainPromise(result)) {
      result.catch(onFailure);
      return key === "prepare" ? result.then((statement) => guard.wrap(restrict(statement as object, owner))) : result;
    }
    if (!hasCallback && result instanceof EventEmitter) forwardLoss(broken, result, guard);
    return result;
  };
  return new Proxy(original, {
    get(_, key): unknown {
      const value: unknown = Reflect.get(original, key);
      if (key === "connection" && value) return guard.wrap(restrict(value, owner, true));
      if (typeof value !== "function" || key in EventEmitter.prototype) return value;
      return (...args: unknown[]) => call(key, value as () => unknown, args);
    },
  });
}

/** mysql2 does not tell a streaming query that its connection was killed, so the callback would wait for rows forever. */
function forwardLoss(broken: Cancellation, query: EventEmitter, guard: HandleGuard): void {
  const report = (error: unknown): void => {
    if (!guard.sealed && query.listenerCount("error") > 0) query.emit("error", error);
  };
  // The connection may be closed already, and the caller has yet to add its listeners.
  query.once("end", broken.subscribe((error) => void Promise.resolve(error).then(report)));
}
