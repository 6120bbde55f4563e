// Clocks in milliseconds. Each thread has its own origin, so readings of two threads cannot be compared.
import os from "node:os";
import { performanceNow } from "./runtime.js";

/** How long a reading of the uptime, which costs a system call, is relied on. */
const uptimeCacheMs = 100;
/** A suspend advances the wall clock by more than this, compared with the monotonic clock. */
const maxDriftMs = 5;

/** Reads a clock that never jumps, but may stop while the machine is suspended. */
export const monotonicMs: () => number = performanceNow;

/** Measures how long the machine was suspended, by comparing its uptime with the monotonic clock. */
class SuspendMeter {
  #monotonic = monotonicMs();
  #wall = Date.now();
  /** Some systems report whole seconds. */
  #resolutionMs = 1000;
  readonly #origin = this.#readUptimeMs() - this.#monotonic;
  #suspendedMs = 0;

  suspendedMs(monotonic: number): number {
    // The wall clock only prompts a reading, so a fake or adjusted one does no harm.
    const wall = Date.now();
    const elapsedMs = monotonic - this.#monotonic;
    if (elapsedMs > uptimeCacheMs || Math.abs(wall - this.#wall - elapsedMs) > maxDriftMs) {
      this.#wall = wall;
      const uptimeMs = this.#readUptimeMs();
      this.#monotonic = monotonicMs();
      const measuredMs = uptimeMs - this.#monotonic - this.#origin;
      if (measuredMs > this.#suspendedMs + this.#resolutionMs) this.#suspendedMs = measuredMs;
    }
    return this.#suspendedMs;
  }

  #readUptimeMs(): number {
    const seconds = os.uptime();
    if (!Number.isInteger(seconds)) this.#resolutionMs = 20;
    return seconds * 1000;
  }
}

let meter: SuspendMeter | undefined;

/** Reads the clock of leases, which also advances while the machine is suspended. */
export function leaseClockMs(): number {
  meter ??= new SuspendMeter();
  const monotonic = monotonicMs();
  return monotonic + meter.suspendedMs(monotonic);
}
