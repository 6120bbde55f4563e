import { startTimeout } from "../../timers.js";
import type { Silence } from "../obstacle.js";

/** How long a question about a finished transaction may take, including the wait for a connection. */
export const inquiryMs = 15_000;
/** How long a rollback may take on a connection whose cursors the gate cannot close. */
export const rollbackMs = 5000;
/** How long a pool or a stream may make no progress. */
export const stuckLimitMs = 3000;
const pollMs = 1000;

/** Returns a silence that the pool may have caused, with advice. */
export function fullPool(cause: string): Silence {
  return { obstacle: "full-pool", message: `${cause}: take the lock before a connection or transaction, so that waiters hold none` };
}

/** Calls `onStuck` once `isStuck` has held for several polls in a row. The result ends the watch. */
export function watchStuck(isStuck: () => boolean, onStuck: () => void): () => void {
  let stuckMs = 0;
  const poll = (): void => {
    stuckMs = isStuck() ? stuckMs + pollMs : 0;
    if (stuckMs >= stuckLimitMs) onStuck();
    else stop = startTimeout(pollMs, poll);
  };
  let stop = startTimeout(pollMs, poll);
  return () => stop();
}
