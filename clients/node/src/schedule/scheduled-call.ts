// A run-once call with a schedule, which also declares its job.
import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { defaultTtlMs } from "../config/settings.js";
import { BusyError, ClosedError, LimitError, messageOf } from "../errors.js";
import type { Gate } from "../gates/gate.js";
import { type OncePlan, refuseOwnCommand } from "../options.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { JobMessage, JobRequest, RunMessage } from "../rpc/messages.js";
import type { Sessions } from "../session/sessions.js";
import { processHold, startTimeout } from "../timers.js";
import { warn } from "../warning.js";
import { Calendar } from "./calendar.js";
import { Occurrence, defaultRemember, describe, isOverdue } from "./occurrence.js";
import type { Schedule } from "./schedule.js";

/** For the calls before the acquire, and again for those after its grant. The job runs without their answers. */
const lookMs = 5000;

/** Another host has started this occurrence under another key. */
class KeyChanged extends Error {}

/** One call of `runOnceFor`, whose options are in `plan`. It is also the call's first gate, and so sees each grant before any other is armed. */
export class ScheduledCall implements Gate {
  readonly #due: Occurrence;
  readonly #lock: string;
  readonly #waitEndsAt: number;
  #key: string;
  #ttlMs: number | undefined;
  /** Whether nothing is left to do about the declaration. */
  #isDeclared = false;
  #wasGranted = false;

  constructor(
    schedule: Schedule,
    private readonly plan: OncePlan,
    private readonly sessions: Sessions,
    private readonly closed: Cancellation,
  ) {
    const { terms } = plan.wants[0]!;
    sessions.transport.checkTerms?.(terms);
    this.#due = new Occurrence(new Calendar(schedule.cron, schedule.zone), Date.now() / 1000);
    this.#lock = terms.lock;
    this.#key = this.#due.key;
    this.#waitEndsAt = monotonicMs() + this.#due.limitWaitMs(plan.waitMs);
    if (!sessions.settings.hasGivenTtl) this.#ttlMs = this.#due.ttlMs(terms.retryFailed && plan.waitMs > 0 ? plan.waitMs : Infinity);
  }

  /** Returns whether the work ran here. */
  async run(runOnce: (plan: OncePlan) => Promise<boolean>): Promise<boolean> {
    if (this.#due.isLate) {
      this.#warn(
        `was started at a time that does not fit ${this.#due.calendar.toString()}, which counts as the earlier occurrence ${this.#due.key}: ` +
          "if the job is due, check the scheduler's schedule, zone and clock",
      );
    }
    await this.#look((cancellation) => this.#beforeAcquire(cancellation));
    for (;;) {
      try {
        if (await runOnce(this.#request())) return true;
        break;
      } catch (error) {
        if (error instanceof KeyChanged) continue;
        if (error instanceof BusyError && !error.run && !this.#wasGranted) {
          await this.#look((cancellation) => this.#afterBusy(cancellation));
        }
        if (!(error instanceof LimitError) || this.#wasGranted) throw error;
        const refusedTtlMs = this.#ttlMs;
        await this.#look((cancellation) => this.#afterLimit(cancellation));
        if (this.#ttlMs === refusedTtlMs) throw error;
      }
    }
    await this.#look((cancellation) => this.#afterSkip(cancellation));
    return false;
  }

  async arm(): Promise<void> {
    this.#wasGranted = true;
    if (this.#key !== this.#due.key) return; // The declaration stays that of the other host.
    await this.#look((cancellation) => this.#afterGrant(cancellation));
    if (this.#key !== this.#due.key) throw new KeyChanged();
  }

  #request(): OncePlan {
    refuseOwnCommand(this.#lock, this.#key);
    const { waitMs, whileRunning } = this.plan;
    const { terms, gates } = this.plan.wants[0]!;
    const own = { onceFor: this.#key, schedule: this.#due.calendar.toString(), rememberMs: this.#due.rememberMs(terms.rememberMs) };
    return {
      ...this.plan,
      wants: [{ terms: { ...terms, ...own }, gates: [this, ...gates] }],
      waitMs: waitMs === 0 ? 0 : Math.max(Math.ceil(this.#waitEndsAt - monotonicMs()), 1),
      whileRunning: whileRunning === "skip" ? "skip" : "await",
      ttlMs: this.#ttlMs,
    };
  }

  /** Looks early, because a key that is given back counts as a failure to start. The acquire reports an outage or a missing right itself. */
  async #beforeAcquire(cancellation: Cancellation): Promise<void> {
    await Promise.allSettled([
      this.#obeyQuota(cancellation),
      this.#newestRuns(cancellation).then((runs) => this.#followTwin(runs)),
      this.#declare(cancellation),
    ]);
  }

  /** Shortens the TTL, because an outage may have hidden the quota. */
  async #afterLimit(cancellation: Cancellation): Promise<void> {
    try {
      await this.#obeyQuota(cancellation);
    } catch {
      this.#ttlMs = undefined; // The client's own.
    }
  }

  /** Reports a skip for this host's run under another schedule as a failure. */
  async #afterSkip(cancellation: Cancellation): Promise<void> {
    const runs = await this.#newestRuns(cancellation).catch(() => []);
    const run = this.#due.findDisplacer(runs, this.sessions.settings.host);
    if (!run) return;
    const skip =
      `was skipped for ${this.#due.calendar.toString()}, ` +
      `because the occurrence ${run.key} was started under ${run.schedule ?? ""}`;
    if (!this.#due.isPrompt) return this.#warn(skip);
    const advice = "give each schedule's job a name of its own, and take a shared lock inside its function";
    const text = `${skip}; the work is not done: ${advice}`;
    this.#warn(text);
    const reason = "other work was started under this name for the same occurrence";
    await this.#reportFailure(`${this.#key} (skipped)`, reason, cancellation); // The other run's success leaves this key.
    if (run.outcome !== "succeeded") return; // skipRunning accepts a running key.
    const { key, outcome, attempts, label = "", host = "" } = run;
    const details = { lock: this.#lock, run: { key, outcome, attempts, label, host } };
    throw new ClosedError(`job ${JSON.stringify(this.#lock)} ${text}`, details);
  }

  /** Reports an occurrence that has no run, because other work held the lock. */
  async #afterBusy(cancellation: Cancellation): Promise<void> {
    const runs = await this.#newestRuns(cancellation).catch(() => []);
    if (runs.some(({ key }) => key === this.#key)) return;
    await this.#reportFailure(this.#key, "its lock was held for other work", cancellation);
  }

  async #reportFailure(key: string, reason: string, cancellation: Cancellation): Promise<void> {
    const { transport, settings } = this.sessions;
    const rememberMs = this.#due.rememberMs(this.plan.wants[0]!.terms.rememberMs) ?? 1000 * defaultRemember;
    const failure = { lock: this.#lock, key, label: settings.label, host: settings.host, reason, rememberMs };
    try {
      const { jobs } = await transport.call("ListJobs", { lock: this.#lock }, cancellation);
      if (!jobs?.[0]?.retired) await transport.call("ReportStartFailure", failure, cancellation);
    } catch (error) {
      this.#warn(`could not be reported as failed: ${messageOf(error)}`);
    }
  }

  async #afterGrant(cancellation: Cancellation): Promise<void> {
    try {
      const runs = await this.#newestRuns(cancellation);
      const hasTwin = this.#followTwin(runs.filter(({ outcome, attempts }) => outcome !== "running" || attempts > 1));
      if (!hasTwin && !this.#isDeclared) await this.#reconcile(await this.#declare(cancellation), runs, cancellation);
    } catch (error) {
      const isOutage = cancellation.cancelled || (error instanceof CallError && error.retryable);
      if (!isOutage && !failedAs(error, "denied")) this.#warn(`could not be declared, and may stop without an alert: ${messageOf(error)}`);
    }
  }

  async #obeyQuota(cancellation: Cancellation): Promise<void> {
    if (this.#ttlMs === undefined || this.#ttlMs <= defaultTtlMs) return;
    const { quotas } = await this.sessions.transport.call("WhoAmI", {}, cancellation);
    const quota = quotas?.find(({ name }) => name === "max-ttl-ms");
    if (quota) this.#ttlMs = Math.min(this.#ttlMs, Number(quota.limit));
  }

  async #newestRuns(cancellation: Cancellation): Promise<readonly RunMessage[]> {
    return (await this.sessions.read(this.#lock, cancellation)).runs ?? [];
  }

  /** Asks for the key under which another host has run this occurrence, and reports whether there is one. */
  #followTwin(runs: readonly RunMessage[]): boolean {
    const twin = this.#due.findTwin(runs);
    if (!twin) return false;
    this.#key = twin.key;
    this.#warn(`is due as ${this.#due.key}, but ${JSON.stringify(twin.host ?? "")} has started that occurrence as ${twin.key}: give all hosts the same tzdata`);
    return true;
  }

  /** Declares the job unless it is declared or retired, and returns it. */
  async #declare(cancellation: Cancellation): Promise<JobMessage> {
    const { transport } = this.sessions;
    // Reading comes first, because it needs fewer rights and writes nothing.
    let job = (await transport.call("ListJobs", { lock: this.#lock }, cancellation)).jobs?.[0];
    if (!job?.schedule && !job?.retired) job = (await transport.call("EnsureJob", this.#declaration(), cancellation)).job;
    if (job?.schedule) this.#isDeclared = this.#due.isDeclaredAs(job.schedule);
    return job ?? {};
  }

  /** Makes a declaration follow an edited schedule, or reports that it differs. */
  async #reconcile({ schedule: declared, expectedAfterMs }: JobMessage, runs: readonly RunMessage[], cancellation: Cancellation): Promise<void> {
    if (!declared) return;
    const remedy = this.#due.remedy(declared, runs);
    if (remedy === "keep") return;
    const difference = `was declared as ${describe(declared)}, but runs as ${this.#due.calendar.toString()}`;
    if (remedy === "replace") {
      // A job that is overdue stays so, or each deployment could hide that it has stopped. A server decides that itself.
      const restart = expectedAfterMs === undefined ? undefined : !isOverdue(declared, expectedAfterMs);
      try {
        await this.sessions.transport.call("SetJob", { ...this.#declaration(), restart }, cancellation);
        return this.#warn(`${difference}, which has replaced that declaration`);
      } catch (error) {
        if (!failedAs(error, "denied")) throw error;
      }
    }
    const advice = "give each job its own name, and every replica the same schedule";
    this.#warn(`${difference}: ${advice}, or correct the declaration with 'holdfast job set'`);
  }

  #declaration(): JobRequest {
    const { cron, zone } = this.#due.calendar;
    return { lock: this.#lock, schedule: { cron, timeZone: zone.name, automaticGrace: true }, by: this.sessions.settings.label };
  }

  async #look(calls: (cancellation: Cancellation) => Promise<void>): Promise<void> {
    const cancellation = new Cancellation();
    const { signal } = this.plan;
    const cleanups = [this.closed, ...(signal ? [Cancellation.of(signal)] : [])].map((cause) => cancellation.follow(cause));
    cleanups.push(startTimeout(lookMs, () => cancellation.cancel()));
    try {
      await processHold.during(calls(cancellation));
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
  }

  #warn(text: string): void {
    warn(`job ${JSON.stringify(this.#lock)} ${text}`);
  }
}
