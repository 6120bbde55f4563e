import { startTimer } from "../timers.js";

/** `setTimeout` fires at once for longer delays. */
const maxDelayMs = 2 ** 31 - 1;

/** Calls `callback` after a delay in real time, or earlier if a test advances its fake timers that far. The result stops it. */
export function startTestTimer(delayMs: number, callback: () => void): () => void {
  const { setTimeout, clearTimeout } = globalThis;
  let timer: NodeJS.Timeout;
  const stop = (): void => {
    stopReal();
    clearTimeout(timer);
  };
  const fire = (): void => {
    stop();
    callback();
  };
  const schedule = (leftMs: number): void => {
    timer = setTimeout(() => (leftMs > maxDelayMs ? schedule(leftMs - maxDelayMs) : fire()), Math.min(Math.max(leftMs, 0), maxDelayMs));
    timer.unref?.(); // A browser-like environment returns a number.
  };
  const stopReal = startTimer(delayMs, fire, { ref: false });
  schedule(delayMs);
  return stop;
}
