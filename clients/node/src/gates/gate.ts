import { unescape } from "node:querystring";
import { Cancellation } from "../cancellation.js";
import { clean } from "../config/text.js";
import { monotonicMs } from "../clock.js";
import { InvalidError, RefusedError, UnavailableError } from "../errors.js";
import { type HeldLock, subscribeToEnd } from "../grant.js";
import { backoffMs, sleep, startTimer } from "../timers.js";
import { invalid } from "../validate.js";
import { type Silence, causedBy } from "./obstacle.js";
import { seriesOf } from "./series.js";

/** The client's side of a check that a resource makes on fencing tokens. */
export interface Gate {
  /** Resolves once no write with an older token can take effect. It should stop when `held.signal` aborts. */
  arm(held: HeldLock): PromiseLike<unknown>;
}

/** A held lock, or the text of a token that another process holds, such as `HOLDFAST_TOKEN`. */
export type Fenced = HeldLock | string;

/** The lease of token text is unknown, so this is the default TTL. */
const assumedLeaseMs = 15_000;

// A token that matches contains no quote, backslash or space.
const tokenFormat = /^[1-9]\d*@[0-9a-f]{32}\.[0-9a-f]{16}\.[xsr]\d+e?\.((?:[\w.~/-]|%[0-9A-F]{2})+)$/;

/** Returns the token and its lock. It throws if the lock is known to be lost. */
export function tokenOf(fenced: Fenced): { token: string; lock: string } {
  if (typeof fenced !== "string") {
    if (typeof fenced?.check !== "function") throw invalid("the grant", fenced, "a grant or the text of a token");
    fenced.check();
  }
  const token = typeof fenced === "string" ? clean(fenced) : fenced.token;
  const escaped = tokenFormat.exec(token)?.[1];
  if (escaped === undefined) {
    throw new RefusedError("malformed", "the text is not a fencing token: pass it as the lock service issued it");
  }
  return { token, lock: unescape(escaped) };
}

/** Returns the members of a lock set or an array, or a single grant, as a list. */
export function listOf(fenced: Fenced | Iterable<Fenced>): [Fenced, ...Fenced[]] {
  if (typeof fenced !== "object" || fenced === null || !(Symbol.iterator in fenced)) return [fenced];
  const all = [...fenced];
  if (all.length === 0) throw new InvalidError("the list of grants is empty: want at least one");
  return all as [Fenced, ...Fenced[]];
}

/** Returns the name of the lock, if there is only one. */
export function soleLock([first, ...others]: readonly Fenced[]): string | undefined {
  if (first === undefined || others.length > 0) return undefined;
  return typeof first === "string" ? tokenOf(first).lock : first.lock;
}

/** Returns how long a gate may wait on behalf of a grant: the rest of its lease. */
export function leaseMs(fenced: Fenced): number {
  return typeof fenced === "string" ? assumedLeaseMs : fenced.remainingMs();
}

/**
 * Repeats `attempt` while older writes are still running, for at most the rest of the lease. A waiting call
 * that has tried before repeats it only for the time that it has left.
 *
 * @param explainSilence - Says why an attempt has not ended in that time.
 * @param mostMs - Shortens that time.
 */
export async function armWithinLease<T>(
  fenced: Fenced,
  attempt: (cancellation: Cancellation, leftMs: number) => Promise<T>,
  explainSilence: () => Silence,
  mostMs = Infinity,
): Promise<T> {
  const { lock } = tokenOf(fenced);
  const limitMs = Math.min(leaseMs(fenced), mostMs);
  const deadline = monotonicMs() + limitMs;
  const repeatUntil = monotonicMs() + (seriesOf(fenced)?.mostMs ?? Infinity);
  const cancellation = new Cancellation();
  let undrained: RefusedError | undefined;
  const stopTimer = startTimer(limitMs, () => {
    const { obstacle, message } = explainSilence();
    const error = new UnavailableError(`lock ${JSON.stringify(lock)} was not armed within ${Math.round(limitMs)} ms: ${message}`, { lock });
    cancellation.cancel(undrained ?? causedBy(obstacle, error));
  });
  const unsubscribe = typeof fenced === "string" ? undefined : subscribeToEnd(fenced, (reason) => cancellation.cancel(reason));
  try {
    for (let failures = 1; ; failures++) {
      try {
        return await cancellation.race(attempt(cancellation, deadline - monotonicMs()));
      } catch (error) {
        if (!(error instanceof RefusedError && error.kind === "undrained") || monotonicMs() >= repeatUntil) throw error;
        undrained = error;
      }
      await sleep(backoffMs(failures, 500), cancellation);
    }
  } finally {
    stopTimer();
    unsubscribe?.();
  }
}
