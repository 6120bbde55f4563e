import type { Cancellation } from "./cancellation.js";
import { monotonicMs } from "./clock.js";
import { clearTimeout, setInterval, setTimeout } from "./runtime.js";

/** `setTimeout` fires at once for longer delays. */
const maxDelayMs = 2 ** 31 - 1;
/** How late a timer may be without the event loop counting as blocked. */
const timerSlackMs = 250;
const maxTimeoutRestarts = 2;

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

/**
 * Limits the wait for an answer from the network, without keeping the process alive. It starts
 * again if the event loop was blocked, because the request may be unsent or its answer unread.
 */
export function startTimeout(delayMs: number, callback: () => void): () => void {
  let stop: () => void;
  const start = (restarts: number): void => {
    const lateAt = monotonicMs() + delayMs + timerSlackMs;
    const fire = (): void => (monotonicMs() > lateAt && restarts < maxTimeoutRestarts ? start(restarts + 1) : callback());
    stop = startTimer(delayMs, fire, { ref: false });
  };
  start(0);
  return () => stop();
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
    promise.then(resolve, reject);
    promise.then(stop, stop);
  });
}

/** Returns the jittered pause after a number of consecutive failures. */
export function backoffMs(failures: number, maxMs: number): number {
  return Math.min(5 * 2 ** failures, maxMs) * (0.5 + Math.random() / 2);
}

/** Keeps the process alive while callers wait. The client's sockets and other timers never do. */
class ProcessHold {
  #timer: NodeJS.Timeout | undefined;
  #holds = 0;

  add(): void {
    if (this.#holds++ === 0) (this.#timer ??= setInterval(() => {}, maxDelayMs)).ref();
  }

  remove(): void {
    if (--this.#holds === 0) this.#timer?.unref();
  }

  async during<T>(promise: Promise<T>): Promise<T> {
    this.add();
    try {
      return await promise;
    } finally {
      this.remove();
    }
  }
}

export const processHold = new ProcessHold();
