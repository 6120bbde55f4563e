// Takes a call from its plan to locks that are held and armed. Every decision to keep, give back or fail is carried out here.
import { Cancellation } from "./cancellation.js";
import { monotonicMs } from "./clock.js";
import { BusyError, ClosedError, LockLostError, type Run, messageOf } from "./errors.js";
import type { Gate } from "./gates/gate.js";
import { HttpGate } from "./gates/http.js";
import { type Obstacle, obstacleOf } from "./gates/obstacle.js";
import { type Step, maxPauseMs, nextStep } from "./gates/retry.js";
import { Series, runningSeries } from "./gates/series.js";
import { HeldLock } from "./grant.js";
import type { Plan } from "./options.js";
import { WaitBudget, acquire } from "./session/acquisition.js";
import { confirmJob } from "./session/confirmation.js";
import { type Holding, releaseHoldings } from "./session/holding.js";
import { watchLongWait } from "./session/long-wait.js";
import type { Sessions } from "./session/sessions.js";
import { processHold, sleep } from "./timers.js";
import { warn } from "./warning.js";

/** What an attempt gets however little of the wait is left. */
const shortestAttemptMs = 1000;
const warningIntervalMs = 60_000;
/** After a longer time behind other holders, a call without an explicit wait forgets its failed attempts. */
const longQueueMs = 60_000;
/** The other losses are decisions of an operator or of the application. */
const outageLosses = new Set<LockLostError["reason"]>(["unreachable", "expired", "session-ended"]);

/** When a warning last named each obstacle of a gate. Many calls can share the gate. */
const warnedAt = new WeakMap<Gate, Partial<Record<Obstacle, number>>>();

/** Why a call has given up its locks, and when it asks for them again. */
interface Interruption {
  /** The call's error, unless a later grant does better. */
  readonly error: unknown;
  readonly pauseMs: number;
  /** When the call stops retrying. */
  readonly endsAt: number;
}

/** One call's way to its locks. It gives them back while a gate cannot be armed, so that a host that can arm gets its turn. */
export class Call {
  readonly #sessions: Sessions;
  readonly #plan: Plan;
  readonly #budget: WaitBudget;
  /** Whether more follows the first grant, so that its loss must interrupt the call. */
  readonly #goesOn: boolean;
  readonly #stopped: Cancellation;
  readonly #cleanups: (() => void)[] = [];
  /** By the positions of the lock and the gate in the plan. */
  #series: Map<string, Series> | undefined;
  #failures = 0;
  /** Whether this round had to queue, so that others use the lock even if none of them waits now. */
  #wasQueued = false;
  #interruption: Interruption | undefined;

  constructor(sessions: Sessions, plan: Plan, closed: Cancellation) {
    const { wants, waitMs, signal } = plan;
    for (const { terms } of wants) sessions.transport.checkTerms?.(terms);
    this.#sessions = sessions;
    this.#plan = plan;
    this.#budget = new WaitBudget(waitMs);
    this.#goesOn = wants.length > 1 || wants.some(({ gates }) => gates.length > 0);
    this.#stopped = this.#goesOn || signal ? new Cancellation() : closed;
    if (this.#stopped !== closed) this.#cleanups.push(this.#stopped.follow(closed));
    if (signal) this.#cleanups.push(this.#stopped.follow(Cancellation.of(signal)));
  }

  /** Resolves once the work may start. After a failure, nothing is held. Call it once. */
  async start(): Promise<Holding[]> {
    try {
      for (;;) {
        const result = await this.#round();
        if (Array.isArray(result)) return result;
        this.#interruption = result;
        await sleep(Math.min(result.pauseMs, result.endsAt - monotonicMs()), this.#stopped);
      }
    } finally {
      for (const cleanup of this.#cleanups) cleanup();
    }
  }

  /** Acquires the locks in order, arms their gates and confirms a run. Otherwise it releases them all. */
  async #round(): Promise<Holding[] | Interruption> {
    const cancellation = this.#goesOn ? new Cancellation() : this.#stopped;
    const cleanups = this.#goesOn ? [cancellation.follow(this.#stopped)] : [];
    const holdings: Holding[] = [];
    const requestedAt = monotonicMs();
    let isConfirming = false;
    try {
      for (const { terms } of this.#plan.wants) {
        const endWatch = terms.onceFor && terms.retryFailed ? watchLongWait(this.#sessions, terms.lock, terms.onceFor) : undefined;
        if (endWatch) cleanups.push(endWatch);
        const holding = await acquire(this.#sessions, terms, this.#budget, cancellation);
        endWatch?.();
        holdings.push(holding);
        if (this.#goesOn) cleanups.push(holding.observe(() => cancellation.cancel(holding.error())));
      }
      if (this.#plan.awaitedRun) throw vanished(holdings[0]!.terms.lock, this.#plan.awaitedRun);
      if (this.#budget.totalMs === Infinity && monotonicMs() - requestedAt > longQueueMs) {
        this.#series = undefined;
        this.#failures = 0;
      }
      const interruption = this.#goesOn ? await this.#armAll(holdings, cancellation) : undefined;
      if (interruption) return await this.#giveBack(holdings, interruption);
      cancellation.throwIfCancelled();
      isConfirming = holdings[0]!.unconfirmed;
      if (isConfirming) await confirmJob(holdings[0]!, cancellation);
      for (const holding of holdings) holding.check();
      return holdings;
    } catch (error) {
      await releaseHoldings(holdings, "unused");
      // An unanswered confirmation may have used up the key. If the session has ended, the next request will tell.
      if (isConfirming && !(error instanceof LockLostError && error.reason === "session-ended")) throw error;
      return error instanceof LockLostError ? this.#afterLoss(error, holdings) : await this.#afterRefusal(error);
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
  }

  /** Returns nothing once all gates are armed. */
  async #armAll(holdings: readonly Holding[], cancellation: Cancellation): Promise<Interruption | undefined> {
    this.#series ??= new Map();
    this.#wasQueued = holdings.some((holding) => holding.wasQueued);
    for (const [lockIndex, holding] of holdings.entries()) {
      const held = new HeldLock(holding);
      for (const [gateIndex, gate] of this.#plan.wants[lockIndex]!.gates.entries()) {
        const position = `${lockIndex}/${gateIndex}`;
        const series = this.#series.get(position) ?? new Series();
        this.#series.set(position, series);
        const interruption = await this.#arm(gate, held, series, cancellation);
        if (interruption) return interruption;
        this.#series.delete(position);
      }
    }
    return undefined;
  }

  /** Repeats the attempts at one gate for as long as the lock is to be kept. Returns nothing once it is armed. */
  async #arm(gate: Gate, held: HeldLock, series: Series, cancellation: Cancellation): Promise<Interruption | undefined> {
    for (;;) {
      cancellation.throwIfCancelled();
      const began = monotonicMs();
      let error: unknown;
      if (this.#budget.totalMs > 0) runningSeries.set(held, series);
      try {
        await cancellation.race(Promise.resolve(gate.arm(held)));
        return undefined;
      } catch (thrown) {
        error = thrown;
      } finally {
        runningSeries.delete(held);
      }
      const step = cancellation.cancelled ? undefined : this.#stepAfter(error, gate, held, series, began);
      if (!step) throw error;
      series.mostMs = Math.max(step.leftMs - step.pauseMs, shortestAttemptMs);
      if (!step.keepsLock) return { error, pauseMs: step.pauseMs, endsAt: monotonicMs() + step.leftMs };
      await sleep(step.pauseMs, cancellation);
    }
  }

  /** Records a failed attempt, and returns nothing if its error is final. */
  #stepAfter(error: unknown, gate: Gate, held: HeldLock, series: Series, began: number): Step | undefined {
    const obstacle = obstacleOf(error);
    if (!obstacle || this.#budget.totalMs === 0) return undefined;
    const isNew = series.since[obstacle] === undefined;
    series.since[obstacle] ??= began;
    if (obstacle !== "undrained") this.#failures++;
    const time = monotonicMs();
    const { terms } = this.#plan.wants[0]!; // A set has no key or period.
    const setback = {
      obstacle,
      isHttp: gate.arm === HttpGate.prototype.arm,
      waitLeftMs: this.#budget.remainingMs(),
      lastedMs: time - series.since[obstacle],
      attemptMs: time - began,
      failures: this.#failures,
      isContended: this.#wasQueued || held.contended,
      isElection: terms.candidate === true,
    };
    const step = nextStep(setback, Math.random());
    if (step && isNew) {
      warnOfObstacle(gate, obstacle, held.lock, error);
      this.#cleanups.push(this.#stopped.follow(series.poolTimeout));
    }
    return step;
  }

  /** Releases the locks for the pause. It throws if the period may stay used, because the next request would take that for a skip. */
  async #giveBack(holdings: readonly Holding[], interruption: Interruption): Promise<Interruption> {
    const first = holdings[0]!;
    if (first.needsRefund && !(await processHold.during(this.#stopped.race(first.refund())))) throw interruption.error;
    await releaseHoldings(holdings, "unused");
    return interruption;
  }

  /** An explicit wait outlasts a lease that ends before the work has started. So does a job, which might otherwise never run. */
  #afterLoss(error: LockLostError, holdings: readonly Holding[]): Interruption {
    const hasExpired = outageLosses.has(error.reason) && holdings.some((holding) => holding.lost);
    const isEndlessJob = this.#budget.totalMs === Infinity && this.#plan.wants[0]!.terms.onceFor !== undefined;
    if (!hasExpired || holdings.some((holding) => holding.needsRefund) || !(isEndlessJob || this.#budget.outlastsOutage())) throw error;
    return { error, pauseMs: 0, endsAt: monotonicMs() + this.#budget.remainingMs() };
  }

  /** After an interruption, another holder is no reason to skip the work. It may be failing too, and then nobody would report that. */
  async #afterRefusal(error: unknown): Promise<Interruption> {
    const earlier = this.#interruption;
    if (!earlier) throw error;
    if (error instanceof BusyError) throw earlier.error;
    if (!(error instanceof ClosedError && (await this.#mayReopen(error)))) throw error;
    if (monotonicMs() >= earlier.endsAt) throw earlier.error;
    return { ...earlier, pauseMs: maxPauseMs * (0.5 + Math.random() / 2) };
  }

  /** Reports whether the holder that has used the key or period may still give it back. */
  async #mayReopen({ run }: ClosedError): Promise<boolean> {
    // Only work that has started refuses a request that waits.
    if (run) return run.outcome === "running" && this.#budget.spent;
    const { lock, oncePerMs } = this.#plan.wants[0]!.terms;
    if (!oncePerMs) return this.#budget.spent;
    const { holders = [], opensInMs = "0" } = (await processHold.during(this.#sessions.peek(lock))) ?? {};
    return holders.length > 0 || opensInMs === "0";
  }
}

/** Returns the error for a key that was running, and is free again. */
function vanished(lock: string, run: Run): ClosedError {
  const subject = `the run of key ${JSON.stringify(run.key)} on ${JSON.stringify(run.host)}`;
  const message = `lock ${JSON.stringify(lock)}: ${subject} has vanished, as in a failover, and may have done part of its work`;
  return new ClosedError(message, { lock, run: { ...run, outcome: "lost" } });
}

function warnOfObstacle(gate: Gate, obstacle: Obstacle, lock: string, error: unknown): void {
  const times = warnedAt.get(gate) ?? {};
  if (monotonicMs() - (times[obstacle] ?? -Infinity) < warningIntervalMs) return;
  warnedAt.set(gate, { ...times, [obstacle]: monotonicMs() });
  warn(`a gate of lock ${JSON.stringify(lock)} cannot be armed: ${messageOf(error)}; trying again`);
}
