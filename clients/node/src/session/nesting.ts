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
  /** By lock: its latest grant, and the requests for it that a timer is watching. */
  readonly #held = new Map<string, { holding: Holding; watched?: Attempt[] | undefined }>();

  add(holding: Holding): void {
    if (holding.terms.limit === undefined) this.#held.set(holding.terms.lock, { holding });
  }

  remove(holding: Holding): void {
    if (this.#held.get(holding.terms.lock)?.holding === holding) this.#held.delete(holding.terms.lock);
  }

  watch(attempt: Attempt): void {
    const held = this.#held.get(attempt.lock);
    if (!held || !attempt.waits || !conflict(held.holding.terms, attempt.terms)) return;
    if (held.watched) return void held.watched.push(attempt);
    held.watched = [attempt];
    const check = (): void => {
      if (held.watched?.some(({ caller }) => caller)) warnOnce(attempt.lock);
      held.watched = undefined;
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
    `requests have waited ${warnAfterMs / 1000} s for lock ${JSON.stringify(lock)}, which the same client holds. ` +
      "Locks are not reentrant: if a request is nested in the holder's work, it waits for itself",
  );
}
