import type { Cancellation } from "./cancellation.js";

/** `setTimeout` fires at once for longer delays. */
const maxDelayMs = 2 ** 31 - 1;

/** Calls `callback` after any delay, including `Infinity`. The result stops the timer. */
export function startTimer(delayMs: number, callback: () => void, { ref = true } = {}): () => void {
  let timer: NodeJS.Timeout;
  const schedule = (leftMs: number): void => {
    timer = leftMs > maxDelayMs ? setTimeout(schedule, maxDelayMs, leftMs - maxDelayMs) : setTimeout(callback, Math.max(Math.ceil(leftMs), 0));
    if (!ref) timer.unref();
  };
  schedule(delayMs);
  return () => clearTimeout(timer);
}

/** Resolves after a delay, or rejects on cancellation. */
export async function sleep(delayMs: number, cancellation: Cancellation, { ref = true } = {}): Promise<void> {
  let stop = (): void => {};
  try {
    await cancellation.race(new Promise<void>((resolve) => (stop = startTimer(delayMs, resolve, { ref }))));
  } finally {
    stop();
  }
}

/** Settles like `promise`, or resolves to `undefined` after a delay. Keeps the process alive meanwhile. */
export function within<T>(delayMs: number, promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stop = startTimer(delayMs, () => resolve(undefined));
    void promise.finally(stop).then(resolve, reject);
  });
}

/** Returns the jittered pause after a number of consecutive failures. */
export function backoffMs(failures: number, maxMs: number): number {
  return Math.min(5 * 2 ** failures, maxMs) * (0.5 + Math.random() / 2);
}
