import { Cancellation } from "../cancellation.js";
import type { Fenced } from "./gate.js";
import type { Obstacle } from "./obstacle.js";

/** A waiting call's attempts at one gate of one lock, across its grants. The call and the gate share it. */
export class Series {
  /** When each obstacle was first met. Each has its own clock, because a restarted proxy is first unreachable and then undrained. */
  readonly since: Partial<Record<Obstacle, number>> = {};
  /** The time that is left for the next attempt. The first one has no such limit. */
  mostMs = Infinity;
  /** Whether the pool has served the latest attempt that was abandoned, and so is slow but not stuck. */
  poolServes = false;
  /** Cancelled with the call's error if the pool's own timeout ends an attempt that was abandoned. */
  readonly poolTimeout = new Cancellation();
}

/** The locks that a waiting call is arming. */
export const runningSeries = new WeakMap<object, Series>();

/** Returns nothing for a call that does not wait, and for the application's own call of `arm`. */
export function seriesOf(fenced: Fenced): Series | undefined {
  return typeof fenced === "string" ? undefined : runningSeries.get(fenced);
}
