import { AsyncLocalStorage } from "node:async_hooks";
import { monotonicMs } from "../clock.js";
import { setTimeout } from "../runtime.js";
import type { Holding } from "./holding.js";

/** Before Node.js 24, an enabled storage slows down every promise of the process. It is disabled after this long without a callback. */
const idleMs = 100;
/** Above this rate, that cost would limit the throughput, and callbacks run without the storage. */
const maxTrackedPerSecond = 500;

const enclosing = new AsyncLocalStorage<readonly Holding[]>();
let running = 0;
let idleTimer: NodeJS.Timeout | undefined;
const rate = { windowEnd: 0, callbacks: 0, highUntil: 0 };

/** Returns the holdings of the running, tracked callbacks that have led to the current code. */
export function enclosingHoldings(): Holding[] {
  return enclosing.getStore()?.filter((holding) => !holding.releasing) ?? [];
}

/** Runs a callback under the holdings. */
export function runCallback<Held, T>(holdings: readonly Holding[], work: (held: Held) => T | PromiseLike<T>, held: Held): T | PromiseLike<T> {
  for (const holding of holdings) holding.hasCallback = true;
  // A job is always tracked, because it would be recorded as failed if `close` waited for its own caller.
  const untracked = exceedsRate() && !holdings.some((holding) => holding.isJob || holding.terms.oncePerMs);
  return untracked ? work(held) : runTracked(holdings, () => work(held));
}

async function runTracked<T>(holdings: readonly Holding[], work: () => T | PromiseLike<T>): Promise<T> {
  running++;
  try {
    return await enclosing.run([...enclosingHoldings(), ...holdings], work);
  } finally {
    if (--running === 0) (idleTimer ??= setTimeout(disableIfIdle, idleMs).unref()).refresh();
  }
}

/** Counts a callback, and reports whether this second or the previous one has had too many. */
function exceedsRate(): boolean {
  const time = monotonicMs();
  if (time >= rate.windowEnd) {
    rate.windowEnd = time + 1000;
    rate.callbacks = 0;
  }
  rate.callbacks++;
  if (rate.callbacks > maxTrackedPerSecond) rate.highUntil = rate.windowEnd + 1000;
  return time < rate.highUntil;
}

function disableIfIdle(): void {
  if (running === 0) enclosing.disable();
}
