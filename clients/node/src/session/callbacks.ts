import { AsyncLocalStorage } from "node:async_hooks";
import type { Holding } from "./holding.js";

const enclosing = new AsyncLocalStorage<readonly Holding[]>();

/** Returns the holdings of the running callbacks that have led to the current code. */
export function enclosingHoldings(): Holding[] {
  return enclosing.getStore()?.filter((holding) => !holding.releasing) ?? [];
}

/** Runs a callback under the holdings. */
export function runCallback<Held, T>(holdings: readonly Holding[], work: (held: Held) => T | PromiseLike<T>, held: Held): T | PromiseLike<T> {
  for (const holding of holdings) holding.hasCallback = true;
  return enclosing.run([...enclosingHoldings(), ...holdings], work, held);
}
