import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout } from "../runtime.js";
import type { Holding } from "./holding.js";

/** Before Node.js 24, an enabled storage slows down every promise of the process. It is disabled after this long without a callback. */
const idleMs = 100;

const enclosing = new AsyncLocalStorage<readonly Holding[]>();
let running = 0;
let idleTimer: NodeJS.Timeout | undefined;

/** Returns the holdings of the running callbacks that have led to the current code. */
export function enclosingHoldings(): Holding[] {
  return enclosing.getStore()?.filter((holding) => !holding.releasing) ?? [];
}

/** Runs a callback under the holdings, in a function of its own that a stack trace can identify. */
export function runCallback<Held, T>(holdings: readonly Holding[], work: (held: Held) => T | PromiseLike<T>, held: Held): Promise<T> {
  const callback = async (): Promise<T> => {
    running++;
    try {
      return await work(held);
    } finally {
      if (--running === 0) (idleTimer ??= setTimeout(disableIfIdle, idleMs).unref()).refresh();
    }
  };
  for (const holding of holdings) holding.callback = callback;
  return enclosing.run([...enclosingHoldings(), ...holdings], callback);
}

function disableIfIdle(): void {
  if (running === 0) enclosing.disable();
}
