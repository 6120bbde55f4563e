import { startTimer } from "../timers.js";
import { warnOnce } from "../warning.js";
import type { Attempt } from "./attempt.js";
import type { Holding } from "./holding.js";

const sweepIntervalMs = 1500;
/** A request is examined in this sweep of its wait, and in no other. */
const examinedInSweep = 2;
/** Not all nesting can be seen, so a grant that keeps its own client waiting for this long is reported too. */
const suspiciousMs = 60_000;

/**
 * Warns when a holder may be waiting for its own lock. It runs only while requests are queued.
 * Nesting is never certain, because a holder need not await a request that it has started.
 */
export class NestingWatch {
  readonly #attempts: ReadonlySet<Attempt>;
  readonly #holdings: () => Iterable<Holding>;
  /** How many sweeps have found a request waiting for its own client, or a grant being waited for. */
  readonly #sweeps = new WeakMap<Attempt | Holding, number>();
  #scheduled = false;

  /** The attempts are the session's own collection. The holdings are those of its client's sessions of any TTL. */
  constructor(attempts: ReadonlySet<Attempt>, holdings: () => Iterable<Holding>) {
    this.#attempts = attempts;
    this.#holdings = holdings;
  }

  /** Sweeps until no request is left. */
  start(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    startTimer(sweepIntervalMs, () => this.#sweep(), { ref: false });
  }

  #sweep(): void {
    this.#scheduled = false;
    if (this.#attempts.size === 0) return;
    this.start();
    for (const [lock, { holdings, attempts }] of this.#contendedLocks()) {
      const due = attempts.filter((attempt) => this.#count(attempt) === examinedInSweep);
      if (due.some(({ caller }) => caller?.enclosing.some((holding) => holdings.includes(holding)))) {
        warnOnce(
          `the holder of lock ${JSON.stringify(lock)} waits for its own nested request for that lock, ` +
            "unless it does not await that request. Locks are not reentrant",
        );
      }
      const sweeps = holdings.reduce((most, holding) => Math.max(most, this.#count(holding)), 0);
      if (sweeps * sweepIntervalMs < suspiciousMs) continue;
      warnOnce(
        `requests have waited ${suspiciousMs / 1000} s for lock ${JSON.stringify(lock)}, which the same client holds. ` +
          "Locks are not reentrant: if a request is nested in the holder's work, it waits for itself",
      );
    }
  }

  /** Returns the locks that the client holds and the session waits for. A holder may wait for another permit of a semaphore. */
  #contendedLocks(): [string, { holdings: Holding[]; attempts: Attempt[] }][] {
    const locks = new Map<string, { holdings: Holding[]; attempts: Attempt[] }>();
    for (const holding of this.#holdings()) {
      const { lock, limit } = holding.terms;
      if (limit !== undefined || holding.ended.cancelled) continue;
      if (!locks.has(lock)) locks.set(lock, { holdings: [], attempts: [] });
      locks.get(lock)?.holdings.push(holding);
    }
    for (const attempt of this.#attempts) {
      if (attempt.caller && attempt.waits) locks.get(attempt.lock)?.attempts.push(attempt);
    }
    return [...locks].filter(([, { attempts }]) => attempts.length > 0);
  }

  #count(key: Attempt | Holding): number {
    const sweeps = (this.#sweeps.get(key) ?? 0) + 1;
    this.#sweeps.set(key, sweeps);
    return sweeps;
  }
}
