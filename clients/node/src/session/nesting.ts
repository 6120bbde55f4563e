import { setImmediate } from "../runtime.js";
import { startTimer } from "../timers.js";
import { warn } from "../warning.js";
import type { Attempt } from "./attempt.js";
import type { Holding } from "./holding.js";

const sweepIntervalMs = 1500;
/** A request is examined in this sweep of its wait, and in no other. */
const examinedInSweep = 2;
/** Not all nesting can be seen, so a grant that keeps its own client waiting for this long is reported too. */
const suspiciousMs = 60_000;
const maxWarnings = 100;
const maxStackFrames = 200;

/** The warnings that have been logged. */
const warned = new Set<string>();

/**
 * Warns when a holder waits for its own lock. It runs only while requests are queued.
 * The async context cannot tell that, because a holder need not await a request that it has started.
 */
export class NestingWatch {
  readonly #attempts: ReadonlySet<Attempt>;
  readonly #holdings: ReadonlyMap<string, Holding>;
  /** How many sweeps have found a request waiting for its own client, or a grant being waited for. */
  readonly #sweeps = new WeakMap<Attempt | Holding, number>();
  #scheduled = false;

  /** The arguments are the session's own collections. */
  constructor(attempts: ReadonlySet<Attempt>, holdings: ReadonlyMap<string, Holding>) {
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
      if (due.length > 0) void examine(lock, holdings, due);
      const sweeps = holdings.reduce((most, holding) => Math.max(most, this.#count(holding)), 0);
      if (sweeps * sweepIntervalMs < suspiciousMs) continue;
      warnOnce(
        `requests have waited ${suspiciousMs / 1000} s for lock ${JSON.stringify(lock)}, which the same client holds. ` +
          "Locks are not reentrant: if a request is nested in the holder's work, it waits for itself",
      );
    }
  }

  /** Returns the locks that the session both holds and waits for. A holder may wait for another permit of a semaphore. */
  #contendedLocks(): [string, { holdings: Holding[]; attempts: Attempt[] }][] {
    const locks = new Map<string, { holdings: Holding[]; attempts: Attempt[] }>();
    for (const holding of this.#holdings.values()) {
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

/** Warns if the callback of a holding awaits one of the attempts. */
async function examine(lock: string, holdings: readonly Holding[], attempts: readonly Attempt[]): Promise<void> {
  // A stack trace identifies a function only by its name.
  const names = new Set<string | null>();
  for (const { callback, number } of holdings) {
    if (!callback) continue;
    if (!callback.name.startsWith("holder of grant ")) Object.defineProperty(callback, "name", { value: `holder of grant ${number}` });
    names.add(callback.name);
  }
  if (names.size === 0) return;
  for (const attempt of attempts) {
    await new Promise((resolve) => setImmediate(resolve)); // Thousands of stack traces in one turn would block the event loop.
    const { caller } = attempt;
    if (!caller || !(await awaitersOf(caller.resolve)).some((name) => names.has(name))) continue;
    return warnOnce(`the holder of lock ${JSON.stringify(lock)} waits for its own nested request for that lock. Locks are not reentrant`);
  }
}

/**
 * Returns the names of the async functions that await the promise of `resolve`, directly or through each other.
 * V8 adds them to the stack trace of a job whose result would go to `resolve`. This job never has a result.
 * The list ends early at a promise that is awaited in several places.
 */
function awaitersOf(resolve: (value: never) => void): Promise<(string | null)[]> {
  return new Promise((report) => {
    const job = (): Promise<never> => {
      report(callSites().map((site) => site.getFunctionName()));
      return new Promise(() => {});
    };
    void Promise.resolve().then(job).then(resolve);
  });
}

function callSites(): NodeJS.CallSite[] {
  const settings = { stackTraceLimit: maxStackFrames, prepareStackTrace: (_: Error, sites: NodeJS.CallSite[]) => sites };
  const saved = Object.keys(settings).map((key): [string, unknown] => [key, Reflect.get(Error, key)]);
  // Unlike an assignment, Reflect.set does not throw if Error is frozen.
  for (const [key, value] of Object.entries(settings)) Reflect.set(Error, key, value);
  const stack: unknown = new Error().stack;
  for (const [key, value] of saved) Reflect.set(Error, key, value);
  return Array.isArray(stack) ? (stack as NodeJS.CallSite[]) : [];
}

function warnOnce(message: string): void {
  if (warned.has(message) || warned.size >= maxWarnings) return;
  warned.add(message);
  warn(message);
}
