import { Cancellation } from "../cancellation.js";
import { startTimeout } from "../timers.js";
import { CallError } from "./call-error.js";

/** How long a server has to itself before the next one is tried as well. */
export const defaultHeadStartMs = 250;

/**
 * Tries the candidates in order, and returns the first result. Slow attempts overlap,
 * so that a silent server costs little. There must be at least one candidate.
 */
export async function firstToAnswer<Candidate, Result>(
  candidates: readonly Candidate[],
  parent: Cancellation,
  attempt: (candidate: Candidate, cancellation: Cancellation) => Promise<Result>,
  headStartMs = defaultHeadStartMs,
): Promise<Result> {
  const finished = new Cancellation();
  const unfollow = finished.follow(parent);
  let stopTimer = (): void => {};
  const race = new Promise<Result>((resolve, reject) => {
    const errors: unknown[] = [];
    let started = 0;
    const startNext = (): void => {
      stopTimer();
      const candidate = candidates[started++];
      if (candidate === undefined || finished.cancelled) return;
      // If this thread is the slow one, another handshake would only slow it further.
      stopTimer = startTimeout(headStartMs, startNext);
      attempt(candidate, finished).then(resolve, (error: unknown) => {
        if (errors.push(error) === candidates.length) reject(combine(errors));
        else startNext();
      });
    };
    startNext();
  });
  try {
    return await finished.race(race);
  } finally {
    stopTimer();
    unfollow();
    finished.cancel();
  }
}

/** Returns one error for all attempts. It counts as a misconfiguration only if each of them does. */
function combine(errors: readonly unknown[]): unknown {
  if (errors.length === 1 || !errors.every((error) => error instanceof CallError)) return errors[0];
  const denial = errors.find((error) => error.kind === "denied");
  if (denial) return denial;
  const message = [...new Set(errors.map((error) => error.message))].join("; ");
  if (errors.every((error) => error.kind === "certificate-rejected")) return new CallError("certificate-rejected", message);
  return new CallError(errors.every((error) => error.misconfigured) ? "wrong-address" : "network", message);
}
