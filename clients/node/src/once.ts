// A run-once call returns only if its key's work has succeeded. Its first request waits behind other keys, and is refused once its
// own key is running. Only a second request awaits that run, so the call knows that it must not take over.
import { monotonicMs } from "./clock.js";
import { BusyError, ClosedError, HeldByYouError, type Run } from "./errors.js";
import type { OncePlan, Plan } from "./options.js";
import { describeKey } from "./rpc/call-error.js";
import { warn } from "./warning.js";

/** Others have the lock, or have had it. */
export type Refusal = BusyError | ClosedError;

/** Runs the work, or returns the refusal that keeps it from starting. */
type Ask = (plan: Plan) => Promise<Refusal | undefined>;

/** Returns whether the work ran here. */
export async function runOnce(plan: OncePlan, ask: Ask): Promise<boolean> {
  const waitEndsAt = monotonicMs() + plan.waitMs;
  const first = await ask(plan);
  if (!first) return true;
  const second = secondRequest(plan, first, waitEndsAt - monotonicMs());
  const last = second ? await ask(second) : first;
  if (!last) return true;
  throwUnlessSkipped(plan, first, last);
  return false;
}

/** Returns a request that learns more about the key, if that is needed. */
function secondRequest(plan: OncePlan, refusal: Refusal, leftMs: number): Plan | undefined {
  const { signal, ttlMs } = plan;
  const { terms, gates } = plan.wants[0]!;
  if (refusal instanceof BusyError) {
    // With retryFailed, this refusal says nothing about the key. Without it, any run of the key refuses a try.
    return terms.retryFailed && { wants: [{ terms: { ...terms, retryFailed: undefined }, gates }], waitMs: 0, signal, ttlMs };
  }
  const { run } = refusal;
  if (run?.outcome !== "running" || plan.whileRunning !== "await" || leftMs <= 0) return undefined;
  warn(`waiting for the outcome of ${describeKey(terms)}, which ${runnerOf(run)} is running; a scheduler should pass skipRunning: true`);
  return { wants: [{ terms: { ...terms, awaitOutcome: true }, gates: [] }], waitMs: leftMs, signal, ttlMs, awaitedRun: run };
}

function throwUnlessSkipped(plan: OncePlan, first: Refusal, last: Refusal): void {
  const { terms } = plan.wants[0]!;
  const { lock } = terms;
  const run = last.run ?? first.run;
  if (!run) throw first instanceof BusyError ? notDone(first) : first;
  if (run.outcome === "succeeded") return;
  if (run.outcome === "running") {
    if (plan.whileRunning === "skip") return;
    const advice = plan.waitMs === Infinity ? "pass waitMs to await its outcome, or skipRunning: true to skip it" : `the wait of ${plan.waitMs} ms is over`;
    throw new BusyError(`${describeKey(terms)} is being run by ${runnerOf(run)}: ${advice}`, { lock, holder: { label: run.label, host: run.host }, run });
  }
  // It would have retried, if it had got the lock.
  if (first instanceof BusyError) throw notDone(first, run);
  throw new ClosedError(`${last.message}; the work is not done: retryFailed: true would run it again`, { lock, run });
}

function notDone(busy: BusyError, run?: Run): BusyError {
  const Kind = busy instanceof HeldByYouError ? HeldByYouError : BusyError;
  return new Kind(`${busy.message}; the work is not done`, { lock: busy.lock, holder: busy.holder, run });
}

function runnerOf({ label, host }: Run): string {
  return `${JSON.stringify(label)} on ${JSON.stringify(host)}`;
}
