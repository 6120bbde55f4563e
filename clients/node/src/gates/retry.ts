// How long an acquire retries an HTTP gate.
import type { HeldLock } from "../grant.js";

/** A temporary reason why a gate is not armed. */
export type Obstacle = "undrained" | "unreachable";

const defaultWaitMs = 60_000;

/** The locks that a waiting call is arming, with the monotonic time at which its wait ends, or Infinity. */
export const armingWaits = new WeakMap<HeldLock, number>();

/** The series of attempts at one gate. */
export class Retry {
  readonly #waitUntil: number;
  // Each obstacle gets its own minute, because a restarted proxy is first unreachable and then undrained.
  readonly #since: Partial<Record<Obstacle, number>> = {};

  constructor(waitUntil: number) {
    this.#waitUntil = waitUntil;
  }

  /** Notes the obstacle of an attempt that started at `began`, and returns when to give up. */
  deadline(obstacle: Obstacle, began: number): number {
    this.#since[obstacle] ??= began;
    const byDefault = this.#since[obstacle] + defaultWaitMs;
    if (this.#waitUntil === Infinity) return byDefault;
    return obstacle === "undrained" ? Math.max(byDefault, this.#waitUntil) : this.#waitUntil;
  }
}
