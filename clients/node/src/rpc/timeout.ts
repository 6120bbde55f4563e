import { monotonicMs } from "../clock.js";
import type { Timing } from "../config/settings.js";
import { failedAs } from "./call-error.js";

const minTimeoutMs = 400;
/** Short enough that grants resume within five election timeouts, whatever the TTL. */
const maxFirstTimeoutMs = 2000;

/** The time limit of an attempt. It doubles when attempts run out, and shrinks again when answers are quick. */
export class AdaptiveTimeout {
  readonly #minMs: number;
  readonly #maxMs: number;
  #ms: number;

  /** @param maxMs - Where it stops growing. */
  constructor({ intervalMs, ttlMs }: Timing, maxMs = Math.max(ttlMs / 3, 10_000)) {
    this.#ms = this.#minMs = Math.min(Math.max(intervalMs, minTimeoutMs), maxFirstTimeoutMs);
    this.#maxMs = Math.max(maxMs, this.#minMs);
  }

  get ms(): number {
    return this.#ms;
  }

  /** Records that an attempt with the limit `usedMs` ran out. */
  expired(usedMs: number): void {
    this.#ms = Math.max(this.#ms, Math.min(2 * usedMs, this.#maxMs));
  }

  answered(latencyMs: number): void {
    this.#ms = Math.max(this.#minMs, Math.min(this.#ms, 4 * latencyMs));
  }

  /** Makes an attempt with the present limit, and learns from its result. */
  async apply<T>(attempt: (timeoutMs: number) => Promise<T>): Promise<T> {
    const timeoutMs = this.#ms;
    const start = monotonicMs();
    try {
      const result = await attempt(timeoutMs);
      this.answered(monotonicMs() - start);
      return result;
    } catch (error) {
      if (failedAs(error, "timeout")) this.expired(timeoutMs);
      throw error;
    }
  }
}
