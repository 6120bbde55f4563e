// The rules for one start of a scheduled job. They are those of internal/client/scheduled.
import { defaultTtlMs } from "../config/settings.js";
import type { Declaration, RunMessage } from "../rpc/messages.js";
import { Calendar } from "./calendar.js";
import { day } from "./zone.js";

const hour = 3600;
const maxTtlMs = 300_000;
export const defaultRemember = 45 * day;
const maxRemember = 400 * day;
/** About how many keys a frequent job leaves in the service. */
const keysKept = 3000;

/** The time at which a job was due, as a start at `now` sees it. Times are Unix seconds, and the newest run comes first. */
export class Occurrence {
  readonly at: number;
  readonly next: number;
  readonly key: string;
  /** A scheduler starts its job in the minute of the occurrence. */
  readonly isLate: boolean;
  /** A later start may be an operator's, or follow a deployment. */
  readonly isPrompt: boolean;
  readonly #interval: number;

  constructor(
    readonly calendar: Calendar,
    private readonly now: number,
  ) {
    const { at, next } = calendar.occurrence(now);
    this.at = at;
    this.next = next;
    this.key = new Date(at * 1000).toISOString().replace(".000", "");
    this.isLate = now - at >= 60;
    this.isPrompt = now - at <= 300;
    this.#interval = Math.min(next - at, maxRemember);
  }

  /** Returns the wait, but no more than the time until the next occurrence. */
  limitWaitMs(waitMs: number): number {
    return Math.min(waitMs, Math.round(1000 * Math.max(this.next - this.now, 1)));
  }

  /** Returns how long to keep the key, or nothing for the default. It outlasts the next occurrence, as every start before that has the same key. */
  rememberMs(givenMs: number | undefined): number | undefined {
    if (givenMs !== undefined) return Math.max(givenMs, 1000 * this.#interval);
    if (this.#interval * keysKept < defaultRemember) return 1000 * this.#interval * keysKept;
    if (this.#interval + day > defaultRemember) return 1000 * Math.min(this.#interval + day, maxRemember);
    return undefined;
  }

  /** Returns a TTL that ends a dead host's lease early in the next occurrence. With `retryFailed`, another host must be able to take over within its wait. */
  ttlMs(takeoverWaitMs = Infinity): number {
    const seconds = Math.floor(Math.min(this.#interval / 3, takeoverWaitMs / 4000));
    return Math.min(Math.max(1000 * seconds, defaultTtlMs), maxTtlMs);
  }

  /**
   * Returns a run of this occurrence by a host with other rules for the zone. Its clock showed the same time, but its key differs.
   * A job in a zone with other offsets is that of another region.
   */
  findTwin(runs: readonly RunMessage[]): RunMessage | undefined {
    if (runs.some(({ key }) => key === this.key)) return undefined;
    const wallAt = (time: number): number => time + this.calendar.zone.offsetAt(time);
    return runs.find((run) => {
      const due = /^\d{4}-\d\d-\d\dT[\d:]{8}Z$/.test(run.key) ? Date.parse(run.key) / 1000 : NaN;
      if (Number.isNaN(due) || Math.abs(wallAt(due) - wallAt(this.at)) > hour) return false;
      return this.calendar.occurrence(due).at !== due && this.#isOwn(run);
    });
  }

  /**
   * Returns the run of the occurrence if that has another schedule. Only one of the two can run.
   * Another host may have another time zone.
   */
  findDisplacer(runs: readonly RunMessage[], host: string): RunMessage | undefined {
    const run = runs.find(({ key }) => key === this.key);
    const theirs = parse(run?.schedule);
    if (!theirs) return undefined;
    const isOwnHosts = host !== "" && run?.host === host;
    const compared = isOwnHosts ? theirs : parse(describe({ cron: theirs.cron, timeZone: this.calendar.zone.name }));
    return this.calendar.is(compared, this.now) ? undefined : run;
  }

  /** Reports whether a declaration has this schedule, however it is spelled. */
  isDeclaredAs(declaration: Declaration): boolean {
    return this.calendar.is(parse(describe(declaration)), this.now);
  }

  /**
   * Says what the holder of the lock does about the job's declaration. It is a run's, and not an operator's,
   * if it is just what the previous run would have declared.
   * Any run may replace what a scheduler has declared at its start.
   */
  remedy(declaration: Declaration, runs: readonly RunMessage[]): "keep" | "replace" | "report" {
    if (this.isDeclaredAs(declaration)) return "keep";
    if (declaration.provisional) return "replace";
    const declared = parse(describe(declaration));
    const isPart = declared?.includes(this.calendar, this.now);
    const earlier = runs.filter(({ schedule }) => schedule);
    if (earlier[0]?.outcome === "running") earlier.shift(); // The holder's own.
    if (isPart && earlier.some((run) => this.#isOwn(run))) return "keep"; // Others start the rest of the job's schedules.
    const previous = earlier[0]?.schedule;
    // The command accepts some spellings that this client refuses.
    const isRunsOwn = previous === describe(declaration) || declared?.is(parse(previous), this.now);
    if (isRunsOwn && declaration.automaticGrace && !declaration.failures) return "replace";
    return isPart ? "keep" : "report";
  }

  #isOwn({ schedule }: RunMessage): boolean {
    return this.calendar.is(parse(schedule), this.now);
  }
}

/** Judges a running job with an automatic grace, from the engine's answer. */
export function isOverdue(declaration: Declaration, expectedAfterMs: number): boolean {
  const declared = parse(describe(declaration));
  if (!declared) return false;
  const due = declared.next(Math.floor(expectedAfterMs / 1000));
  const following = declared.next(due);
  return Date.now() / 1000 > following + Math.min(following - due, hour);
}

/** Returns a declared schedule in the form that a run has. */
export function describe({ cron, timeZone }: Declaration): string {
  return cron ? `TZ=${timeZone} ${cron}` : "an interval";
}

function parse(schedule: string | undefined): Calendar | undefined {
  const [, zone, cron] = /^TZ=(\S+) (.+)$/.exec(schedule ?? "") ?? [];
  try {
    return cron && zone ? new Calendar(cron, zone) : undefined;
  } catch {
    return undefined;
  }
}
