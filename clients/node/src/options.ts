import { isUint8Array } from "node:util/types";
import { HeldByYouError, InvalidError, type Run } from "./errors.js";
import type { Gate } from "./gates/gate.js";
import type { LockTerms } from "./rpc/messages.js";
import { checkCount, checkDuration, checkFlag, checkKeys, checkLockName, checkSize, invalid } from "./validate.js";

interface WaitOptions {
  /** How long to wait in the queue before failing as busy; 0 tries once. Default: no limit. */
  waitMs?: number | undefined;
  /** Cancels the wait, which then rejects with the signal's reason. It has no effect once the lock is held. */
  signal?: AbortSignal | undefined;
}

interface HoldOptions {
  /** Gates to arm, in order, before the lock is handed over. */
  arm?: readonly Gate[] | undefined;
  /** Holds the lock together with other shared holders. */
  shared?: boolean | undefined;
  /** Makes the lock a semaphore with this many permits. */
  limit?: number | undefined;
  /** At most 4,096 bytes that others can read while the lock is held. */
  value?: string | Uint8Array | undefined;
  /** Keeps the lock closed for this long if the grant ends without a release. */
  lockDelayMs?: number | undefined;
  /** Has the service revoke the grant after this long. */
  maxHoldMs?: number | undefined;
}

/** The options of a single lock. */
export interface LockOptions extends WaitOptions, HoldOptions {
  /** Grants the lock once per period: a grant closes it for 90% of this time. */
  oncePerMs?: number | undefined;
  /** Grants the lock once for this key, such as a date. A key that has run is refused with `ClosedError`. */
  onceFor?: string | undefined;
  /**
   * With `onceFor`, how long the service remembers the key after its run, from 1 s to 400 days.
   * Default: 45 days, which later requests for the key renew.
   */
  rememberMs?: number | undefined;
  /** With `oncePerMs` or `onceFor`, lets the work run again if it failed. */
  retryFailed?: boolean | undefined;
}

/** The options of `runOnceFor`. */
export interface RunOnceForOptions extends Omit<LockOptions, "oncePerMs" | "onceFor" | "shared" | "limit"> {
  /**
   * How long to wait for other keys, and for the outcome of this one. With 0, a running key is skipped. Without it, the call waits
   * for other keys without a limit, and a running key throws `BusyError` at once, unless the call has `retryFailed`.
   * A call with a schedule always has a wait, which ends at the next occurrence at the latest.
   */
  waitMs?: number | undefined;
  /** Resolves to false for a key that is running elsewhere, as a scheduler should. That run may still fail. */
  skipRunning?: boolean | undefined;
}

/** The options of `acquire` and `tryAcquire`. */
export type AcquireOptions = Omit<LockOptions, "retryFailed" | "onceFor" | "rememberMs">;

/** The options of `lead`. */
export interface LeadOptions extends Omit<HoldOptions, "shared" | "limit"> {
  /** Resigns: ends the campaign, or else the current term. */
  signal?: AbortSignal | undefined;
}

/** The options of a lock set. The wait covers the whole set, and the others apply to each member. */
export interface LockSetOptions extends WaitOptions, HoldOptions {}

/** A member of a lock set. Its options replace the set's, except that its gates are armed after the set's. */
export type LockEntry = string | ({ name: string } & HoldOptions);

/** One lock to acquire, and the gates to arm with it. */
export interface Want {
  readonly terms: LockTerms;
  readonly gates: readonly Gate[];
}

/** A validated call: its locks in the order of acquisition, and its wait. */
export interface Plan {
  readonly wants: readonly Want[];
  readonly waitMs: number;
  readonly signal: AbortSignal | undefined;
  /** Set if it only waits for the end of this run, and must never start the work. */
  readonly awaitedRun?: Run;
  /** The TTL of its session, if that is not the client's. */
  readonly ttlMs?: number | undefined;
}

/** A validated call of `runOnceFor`. */
export interface OncePlan extends Plan {
  /** What it does if its key is running elsewhere. */
  readonly whileRunning: "skip" | "await" | "fail";
}

const maxPeriodMs = 400 * 86_400_000;
const maxValueBytes = 4096;
const maxSetSize = 1000;
const maxKeyBytes = 128;

const holdKeys = ["arm", "shared", "limit", "value", "lockDelayMs", "maxHoldMs"];
const setKeys = ["waitMs", "signal", ...holdKeys];
const lockKeys = [...setKeys, "oncePerMs", "onceFor", "rememberMs", "retryFailed"];

/** Stands for omitted options, which need no checks. */
export const noOptions: Record<string, never> = Object.freeze({});

/** Validates the arguments for a single lock. */
export function planLock(name: string, options: LockOptions): Plan {
  if (options === noOptions) return { wants: [{ terms: { lock: checkLockName(name) }, gates: [] }], waitMs: Infinity, signal: undefined };
  checkKeys("options", options, lockKeys);
  return plan([parseWant(name, options)], options);
}

/** Validates the arguments of a call that returns a grant for its caller to release. */
export function planHandle(name: string, options: AcquireOptions): Plan {
  const result = planLock(name, options);
  const terms = result.wants[0]?.terms;
  if (terms?.retryFailed) {
    throw new InvalidError("acquire cannot use retryFailed, because disposal does not see whether the work failed: use withLock or runOnceFor");
  }
  if (terms?.onceFor) throw new InvalidError("acquire cannot use onceFor, because disposal does not see whether the work failed: use withLock");
  return result;
}

/** Validates the arguments of `lead`. */
export function planLead(name: string, options: LeadOptions): Plan {
  checkKeys("options", options, ["signal", "arm", "value", "lockDelayMs", "maxHoldMs"]);
  const { terms, gates } = parseWant(name, options);
  return plan([{ terms: { ...terms, candidate: true }, gates }], options);
}

/** Validates the arguments of `runOnceFor`. */
export function planOnceFor(name: string, key: string, options: RunOnceForOptions): OncePlan {
  checkKeys("options", options, ["waitMs", "signal", "arm", "value", "lockDelayMs", "maxHoldMs", "rememberMs", "retryFailed", "skipRunning"]);
  if (typeof key !== "string") throw invalid("the key", key, "a string or a Schedule");
  checkSize("the key", key, maxKeyBytes);
  refuseOwnCommand(name, key);
  const { skipRunning, ...lockOptions } = options;
  const result = planLock(name, { ...lockOptions, onceFor: key });
  checkFlag("skipRunning", skipRunning);
  if (skipRunning && options.retryFailed) throw new InvalidError("skipRunning excludes retryFailed, which waits to take over");
  if (skipRunning || result.waitMs === 0) return { ...result, whileRunning: "skip" };
  return { ...result, whileRunning: options.waitMs === undefined ? "fail" : "await" };
}

/** Throws if `holdfast run` has started this process for the key. That run cannot end before this process does. */
export function refuseOwnCommand(name: string, key: string): void {
  if (process.env.HOLDFAST_LOCK === name && process.env.HOLDFAST_ONCE_FOR === key) {
    const run = `key ${JSON.stringify(key)} of lock ${JSON.stringify(name)}`;
    throw new HeldByYouError(`'holdfast run' started this process for ${run}, and locks are not reentrant: remove one of the two calls`, { lock: name });
  }
}

/** Validates a lock set, merges its duplicates, and sorts it in the order that all clients share. */
export function planSet(entries: Iterable<LockEntry>, options: LockSetOptions): Plan {
  checkSetKeys("options", options, setKeys);
  if (typeof entries !== "object" || !(Symbol.iterator in Object(entries))) throw invalid("the lock set", entries, "an array of names");
  const wants = new Map<string, Want>();
  for (const entry of entries) {
    const { terms, gates } = parseEntry(entry, options);
    const earlier = wants.get(terms.lock);
    if (earlier && JSON.stringify(earlier.terms) !== JSON.stringify(terms)) {
      throw new InvalidError(`the set contains lock ${JSON.stringify(terms.lock)} twice with different options`, { lock: terms.lock });
    }
    wants.set(terms.lock, { terms, gates: [...new Set([...(earlier?.gates ?? []), ...gates])] });
    if (wants.size > maxSetSize) throw new InvalidError(`the lock set has more than ${maxSetSize} names`);
  }
  if (wants.size === 0) throw new InvalidError(`the lock set is empty: want 1 to ${maxSetSize} names`);
  // Comparing strings would use UTF-16 order, which differs from that of other languages.
  const sorted = [...wants.values()].sort((a, b) => Buffer.compare(Buffer.from(a.terms.lock), Buffer.from(b.terms.lock)));
  return plan(sorted, options);
}

function checkSetKeys(name: string, options: unknown, known: readonly string[]): void {
  if ((options as LockOptions | null | undefined)?.oncePerMs !== undefined) {
    throw new InvalidError("a lock set cannot use oncePerMs, because a failed set would use up the period");
  }
  checkKeys(name, options, known);
}

function parseEntry(entry: LockEntry, set: LockSetOptions): Want {
  if (typeof entry !== "object") return parseWant(entry, set);
  checkSetKeys("an entry of the lock set", entry, ["name", ...holdKeys]);
  const own: HoldOptions = Object.fromEntries(Object.entries(entry).filter(([, value]) => value !== undefined));
  return parseWant(entry.name, { ...set, ...own, arm: [...parseGates(set.arm), ...parseGates(entry.arm)] });
}

function plan(wants: readonly Want[], { waitMs, signal }: WaitOptions): Plan {
  if (signal !== undefined && typeof signal?.addEventListener !== "function") throw invalid("signal", signal, "an AbortSignal");
  return { wants, waitMs: checkDuration("waitMs", waitMs, 0, Infinity) ?? Infinity, signal };
}

function parseWant(name: string, options: LockOptions): Want {
  const limit = checkCount("limit", options.limit, 10_000);
  const terms: LockTerms = {
    lock: checkLockName(name),
    shared: checkFlag("shared", options.shared) || undefined,
    limit: limit === 1 ? undefined : limit,
    value: parseValue(options.value),
    lockDelayMs: checkDuration("lockDelayMs", options.lockDelayMs, 0, maxPeriodMs) || undefined,
    oncePerMs: checkDuration("oncePerMs", options.oncePerMs, 1, maxPeriodMs),
    onceFor: parseKey(options.onceFor),
    rememberMs: checkDuration("rememberMs", options.rememberMs, 1000, maxPeriodMs),
    retryFailed: checkFlag("retryFailed", options.retryFailed) || undefined,
    maxHoldMs: checkDuration("maxHoldMs", options.maxHoldMs, 1, maxPeriodMs),
  };
  if (terms.shared && terms.limit) throw new InvalidError("shared and limit are both set: a lock has either shared holders or permits");
  if (terms.onceFor && (terms.oncePerMs || terms.shared || terms.limit)) throw new InvalidError("onceFor excludes oncePerMs, shared and limit");
  if (terms.rememberMs && !terms.onceFor) throw new InvalidError("rememberMs needs onceFor");
  if (terms.retryFailed && !terms.oncePerMs && !terms.onceFor) throw new InvalidError("retryFailed needs oncePerMs or onceFor");
  return { terms, gates: parseGates(options.arm) };
}

function parseKey(key: unknown): string | undefined {
  if (key === undefined) return undefined;
  if (typeof key !== "string" || key === "") throw invalid("onceFor", key, `a string of 1 to ${maxKeyBytes} bytes`);
  checkSize("onceFor", key, maxKeyBytes);
  try {
    return checkLockName(key);
  } catch (error) {
    throw new InvalidError((error as Error).message.replace("lock name", "onceFor"));
  }
}

function parseValue(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "string" && !isUint8Array(value)) throw invalid("value", value, "a string or a Uint8Array");
  const bytes = Buffer.from(value);
  if (bytes.length > maxValueBytes) throw new InvalidError(`value has ${bytes.length} bytes: want at most ${maxValueBytes}`);
  return bytes.toString("base64");
}

function parseGates(gates: unknown = []): Gate[] {
  const isGate = (gate: unknown): gate is Gate => typeof (gate as Partial<Gate> | null | undefined)?.arm === "function";
  if (!Array.isArray(gates) || !gates.every(isGate)) throw invalid("arm", gates, "an array of gates, such as [new PostgresGate(pool)]");
  return [...gates];
}
