// What a waiting call does after a failed attempt to arm. docs/clients/README.md states these rules for users,
// and clients/conformance/testdata/retry-pauses.json has the cases.
import type { Obstacle } from "./obstacle.js";

/** How long an HTTP gate is retried without an explicit wait. */
const httpWaitMs = 60_000;
/** How long a full pool is waited for without an explicit wait. HikariCP and SQLAlchemy wait as long. */
export const poolWaitMs = 30_000;

const firstPauseMs = 200;
/** Only a slow attempt is followed by a longer pause. */
export const maxPauseMs = 2000;
const drainPauseMs = 200;
/** How many times longer than a slow attempt a contended lock is left to the others. */
const yieldFactor = 10;

/** A failed attempt to arm, and the state of its call. */
export interface Setback {
  readonly obstacle: Obstacle;
  /** Whether the call arms an `HttpGate` directly, and not through a wrapper. */
  readonly isHttp: boolean;
  /** The rest of the caller's explicit wait, or `Infinity` without one. */
  readonly waitLeftMs: number;
  /** The time since the first attempt that met this obstacle began. */
  readonly lastedMs: number;
  readonly attemptMs: number;
  /** How many attempts of the call have met another obstacle than an older write, including this one. */
  readonly failures: number;
  /** Whether others are known to be waiting for the lock. */
  readonly isContended: boolean;
  readonly isElection: boolean;
}

/** What precedes the next attempt. */
export interface Step {
  readonly keepsLock: boolean;
  readonly pauseMs: number;
  /** How long the call goes on retrying this obstacle, including the pause. */
  readonly leftMs: number;
}

/**
 * Returns the next step, or nothing if the call must fail with the gate's error.
 *
 * @param jitter - A random number from 0 to 1.
 */
export function nextStep(setback: Setback, jitter: number): Step | undefined {
  const leftMs = timeLeftMs(setback);
  if (leftMs <= 0) return undefined;
  // The next holder would meet the same write.
  if (setback.obstacle === "undrained") return { keepsLock: true, pauseMs: Math.min(drainPauseMs, leftMs), leftMs };
  const backoffMs = Math.min(firstPauseMs * 2 ** (setback.failures - 1), maxPauseMs) * (0.5 + jitter / 2);
  // A long pause leaves half of the time for the lock's queue and further attempts.
  const longPauseMs = Math.min(yieldMs(setback), leftMs / 2);
  return { keepsLock: false, pauseMs: Math.min(Math.max(backoffMs, longPauseMs), leftMs), leftMs };
}

function timeLeftMs({ obstacle, isHttp, waitLeftMs, lastedMs }: Setback): number {
  // A wait without a limit is the default, and must not hide a wrong address.
  let byDefaultMs = 0;
  if (obstacle === "full-pool") byDefaultMs = poolWaitMs - lastedMs;
  else if (isHttp) byDefaultMs = httpWaitMs - lastedMs;
  if (waitLeftMs === Infinity) return byDefaultMs;
  return obstacle === "undrained" ? Math.max(byDefaultMs, waitLeftMs) : waitLeftMs;
}

/** Returns how long to stay away from the lock, in return for the time that the attempt has held it. */
function yieldMs({ obstacle, attemptMs, isContended, isElection }: Setback): number {
  // The candidate that gets the lock keeps it, so a long pause would help nobody.
  if (isElection) return 0;
  // The other waiters often share the pool.
  if (obstacle === "full-pool") return Math.min(attemptMs, maxPauseMs);
  // A host that only tries the lock is never seen waiting, and still gets half of the time.
  return isContended ? yieldFactor * attemptMs : attemptMs;
}
