import type { LockTerms } from "../rpc/messages.js";
import { startTimer } from "../timers.js";
import { warn } from "../warning.js";
import type { Attempt } from "./attempt.js";
import type { Holding } from "./holding.js";

const warnAfterMs = 3000;
const maxWarnings = 100;

/** The locks that have been warned about. */
const warned = new Set<string>();

/**
 * Warns when a request keeps waiting for a lock that its own client holds. Telling a nested request
 * from another task's would need async hooks, which slow down every promise of the process.
 */
export class NestingWatch {
  readonly #held = new Map<string, { holding: Holding; watched: boolean }>();

  add(holding: Holding): void {
    if (holding.terms.limit === undefined) this.#held.set(holding.terms.lock, { holding, watched: false });
  }

  remove(holding: Holding): void {
    if (this.#held.get(holding.terms.lock)?.holding === holding) this.#held.delete(holding.terms.lock);
  }

  watch(attempt: Attempt): void {
    const held = this.#held.get(attempt.lock);
    if (!held || held.watched || !attempt.waits || !conflict(held.holding.terms, attempt.terms)) return;
    held.watched = true;
    const check = (): void => {
      held.watched = false;
      if (attempt.caller) warnOnce(attempt.lock);
    };
    held.holding.ended.subscribe(startTimer(warnAfterMs, check, { ref: false }));
  }
}

function conflict(held: LockTerms, wanted: LockTerms): boolean {
  return !(held.shared && wanted.shared);
}

function warnOnce(lock: string): void {
  if (warned.has(lock) || warned.size >= maxWarnings) return;
  warned.add(lock);
  warn(
    `a request has waited ${warnAfterMs / 1000} s for lock ${JSON.stringify(lock)}, which the same client holds. ` +
      "Locks are not reentrant: if the request is nested in the holder's work, it waits for itself",
  );
}
