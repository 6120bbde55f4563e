import { heldBy } from "../rpc/call-error.js";
import { startTimer } from "../timers.js";
import { warn } from "../warning.js";
import type { Sessions } from "./sessions.js";

const longWaitMs = 10_000;

/** Warns once of a long wait for the caller's own key, since it may have expected a skip. The result ends the watch. */
export function watchLongWait(sessions: Sessions, lock: string, key: string): () => void {
  let waiting = true;
  const report = async (): Promise<void> => {
    const state = await sessions.peek(lock);
    const running = state?.runs?.find((run) => run.key === key && run.outcome === "running");
    if (!waiting || !running) return;
    warn(
      `waiting for the outcome of key ${JSON.stringify(key)} of lock ${JSON.stringify(lock)}, ${heldBy(running)}, ` +
        "to take over if it fails; to skip a running key, pass waitMs: 0, or skipRunning: true instead of retryFailed",
    );
  };
  const stopTimer = startTimer(longWaitMs, () => void report(), { ref: false });
  return () => {
    waiting = false;
    stopTimer();
  };
}
