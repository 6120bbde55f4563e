import { uptime } from "node:os";

/** A reading of two clocks, in milliseconds. Readings from different threads are comparable. */
export interface Instant {
  /** Never jumps, but may stop while the machine is suspended. */
  readonly monotonic: number;
  /** Counts suspend: the time since boot on Linux, and otherwise the wall clock. */
  readonly continuous: number;
}

let cached = { wall: 0, monotonic: 0, uptime: 0 };

/** Reads the monotonic clock. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Reads both clocks. */
export function now(): Instant {
  const monotonic = monotonicMs();
  const wall = Date.now();
  if (process.platform !== "linux") return { monotonic, continuous: wall };
  // uptime() reads a file. A suspend would also have advanced the wall clock.
  if (wall !== cached.wall || monotonic - cached.monotonic > 1) {
    cached = { wall, monotonic, uptime: uptime() * 1000 };
  }
  return { monotonic, continuous: cached.uptime };
}

/** Returns the time since `start` on the clock that has advanced more. */
export function elapsedMs(start: Instant): number {
  const end = now();
  return Math.max(end.monotonic - start.monotonic, end.continuous - start.continuous);
}
