import type { Cancellation } from "../cancellation.js";
import { within } from "../timers.js";
import { warn } from "../warning.js";
import type { Holding } from "./holding.js";

/**
 * Uses up the key of a job whose callback is about to run. Other replicas skip the job as soon as the service has the
 * confirmation, so it counts as running from here: a cancellation only limits the wait for the answer.
 */
export async function confirmJob(holding: Holding, cancellation: Cancellation): Promise<void> {
  const confirmation = holding.confirm().then(() => true);
  try {
    await cancellation.race(confirmation);
  } catch (error) {
    if (!cancellation.cancelled) throw error;
    const isConfirmed = await within(holding.session.timing.releaseWaitMs, confirmation).catch(() => false);
    if (isConfirmed) return;
    const { lock, onceFor } = holding.terms;
    warn(`key ${JSON.stringify(onceFor)} of lock ${JSON.stringify(lock)} was given up as it started, and other replicas may have skipped it`);
    throw error;
  }
}
