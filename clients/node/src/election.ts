import type { Cancellation } from "./cancellation.js";
import { monotonicMs } from "./clock.js";
import { HoldfastError, LockLostError, RefusedError, messageOf, stringProperty } from "./errors.js";
import { obstacleOf } from "./gates/obstacle.js";
import { Grant } from "./grant.js";
import { runCallback } from "./session/callbacks.js";
import type { Holding } from "./session/holding.js";
import { backoffMs, sleep } from "./timers.js";
import { warn } from "./warning.js";

const maxPauseMs = 2000;
/** Errors that a retry will not fix. They end an election only before its first term, when someone is watching. */
const permanentErrors = ["invalid", "denied", "limit"];

/** What a candidate needs from its client. */
export interface Candidacy<T> {
  readonly lock: string;
  /** Cancelled when the candidate resigns, or its client is closed. */
  readonly stopped: Cancellation;
  acquire(): Promise<Holding>;
  work(grant: Grant): T | PromiseLike<T>;
}

/** Runs the work in each term, until it ends by itself or the candidate stops. */
export async function campaign<T>(candidacy: Candidacy<T>): Promise<T | undefined> {
  const { lock, stopped } = candidacy;
  let served = false;
  let lastProblem: string | undefined;
  const noteFailure = (error: unknown): undefined => {
    if (stopped.cancelled) return;
    // A gate reports a read-only database as invalid, although a failover may cure it.
    if (!served && error instanceof HoldfastError && permanentErrors.includes(error.code) && !obstacleOf(error)) throw error;
    const problem = messageOf(error);
    if (problem !== lastProblem) warn(`the campaign for ${JSON.stringify(lock)} continues after an error: ${problem}`);
    lastProblem = problem;
  };
  for (let failures = 0; !stopped.cancelled; failures++) {
    const holding = await candidacy.acquire().catch(noteFailure);
    if (holding) {
      const start = monotonicMs();
      served = true;
      lastProblem = undefined;
      const { result, loss } = await serve(candidacy, holding);
      if (!loss) return result;
      if (!stopped.cancelled) warn(`${loss.message}; campaigning again`);
      if (monotonicMs() - start > maxPauseMs) failures = 0;
    }
    await sleep(backoffMs(failures + 2, maxPauseMs), stopped).catch(() => {});
  }
  return undefined;
}

/** Runs one term, and releases the lock after the work has settled. */
async function serve<T>(candidacy: Candidacy<T>, holding: Holding): Promise<{ result?: T; loss: Error | undefined }> {
  const { stopped } = candidacy;
  holding.reported = true;
  holding.awaitLoss();
  const unsubscribe = stopped.subscribe(() => holding.lose({ reason: "released" }));
  try {
    const result = await runCallback([holding], (grant) => candidacy.work(grant), new Grant(holding));
    return { result, loss: await holding.release("done") };
  } catch (error) {
    const loss = (await holding.release("failed")) ?? staleRefusal(error);
    if (!loss && !(stopped.cancelled && isInterruption(error))) throw error;
    if (!isInterruption(error)) warn(`the work of ${JSON.stringify(candidacy.lock)} failed after its term had ended: ${messageOf(error)}`);
    return { loss };
  } finally {
    unsubscribe();
  }
}

/** Finds a gate's refusal among the first causes of an error. It can precede the news of the loss. */
function staleRefusal(error: unknown): RefusedError | undefined {
  for (let depth = 0; depth < 10 && error instanceof Error; depth++, error = error.cause) {
    if (error instanceof RefusedError && error.kind === "stale") return error;
  }
  return undefined;
}

/** Reports whether the work has only passed on the end of its term. */
function isInterruption(error: unknown): boolean {
  return error instanceof LockLostError || stringProperty(error, "name") === "AbortError";
}
