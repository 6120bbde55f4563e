import { monotonicMs } from "../clock.js";
import { Queue } from "../queue.js";
import { CallError, heldBy } from "../rpc/call-error.js";
import type { GrantMessage, HolderMessage, LockMessage, LockTerms, Revocation, RunMessage } from "../rpc/messages.js";
import { startTestTimer } from "./timers.js";

const defaultRememberMs = 45 * 86_400_000;
/** The part of a period for which a grant closes its lock. */
const closedShare = 0.9;

/** A session, as its locks see it. */
export interface Owner {
  readonly id: string;
  readonly label: string;
  readonly host: string;
  readonly ttlMs: number;
  revoked(revocation: Revocation): void;
}

/** An acquire, from its arrival until its grant ends. */
export interface Claim {
  readonly owner: Owner;
  readonly terms: LockTerms;
  readonly waits: boolean;
  granted(grant: GrantMessage): void;
  refused(error: CallError): void;
}

/** How a grant ends. `unused` gives back its period or key, and `lost` starts its lock-delay. `ended` is a loss without that delay. */
export type Ending = "succeeded" | "failed" | "unused" | "lost" | "ended";

/** Issues the numbers and tokens of a service. */
export interface Issuer {
  nextNumber(): string;
  token(number: string, lock: string, shared: boolean, slot: number): string;
}

interface Hold {
  readonly grant: GrantMessage;
  readonly slot: number;
  readonly since: number;
  revoked: boolean;
  /** Whether its holder has confirmed that the work of its key starts. */
  started: boolean;
  stopTimer?: () => void;
}

interface Run {
  readonly message: RunMessage;
  readonly until: number;
  /** How long it is remembered, once it has ended. */
  readonly rememberMs?: number;
  /** While it is running, the attempt that a refund brings back. */
  readonly earlier?: Run | undefined;
}

interface Closure {
  readonly until: number;
  readonly stopTimer: () => void;
}

/** The rules of one lock: its holders, its queue, its periods and its keys. */
export class MemoryLock {
  readonly holds = new Map<Claim, Hold>();
  readonly #name: string;
  readonly #issuer: Issuer;
  readonly #queue = new Queue<Claim>();
  readonly #closures = new Map<"period" | "delay", Closure>();
  readonly #runs = new Map<string, Run>();
  /** Whether each slot is in use. */
  readonly #slots: boolean[] = [];

  constructor(name: string, issuer: Issuer) {
    this.#name = name;
    this.#issuer = issuer;
  }

  get contended(): boolean {
    return this.#queue.size > 0;
  }

  /** Grants, refuses or queues a claim, and reports whether it is queued. */
  claim(claim: Claim): boolean {
    const free = this.#queue.size === 0 && this.#hasRoom(claim);
    const ruledOut = this.#usedKey(claim) ?? this.#otherLimit(claim) ?? this.#closed(claim);
    const refusal = ruledOut ?? (free || claim.waits ? undefined : this.#busy(claim));
    if (refusal) this.#refuse(claim, refusal);
    else if (free) this.#grant(claim);
    else this.#queue.add(claim);
    return !refusal && !free;
  }

  /** Removes a claim from the queue, or ends its grant. */
  end(claim: Claim, ending: Ending): void {
    const hold = this.holds.get(claim);
    this.#queue.delete(claim);
    if (hold) {
      hold.stopTimer?.();
      this.holds.delete(claim);
      this.#slots[hold.slot] = false;
      this.#record(claim.terms, hold.revoked && (ending === "succeeded" || ending === "failed") ? "ended" : ending, hold);
    }
    this.#advance();
  }

  /** Uses up the key of a claim, and reports whether the claim still holds the lock. */
  confirm(claim: Claim): boolean {
    const hold = this.holds.get(claim);
    if (!hold) return false;
    hold.started = true;
    this.#refuseRuledOut();
    return true;
  }

  /** Leaves out the runs that have ended. */
  describe(): LockMessage {
    const holders = Array.from(this.holds, ([claim, hold]) => describeHolder(claim, hold));
    const value = [...this.holds.keys()].findLast(({ terms }) => terms.value !== undefined)?.terms.value;
    const runs = [...this.holds.keys()].flatMap(({ terms }) => this.#lastRun(terms.onceFor)?.message ?? []);
    return { holders, value, runs, waiters: this.#queue.size, opensInMs: this.#opensInMs() };
  }

  #opensInMs(): string {
    return String(Math.max(0, ...Array.from(this.#closures.values(), ({ until }) => until - Date.now())));
  }

  #hasRoom({ terms }: Claim): boolean {
    if (this.#closures.size > 0) return false;
    const [first] = this.holds.keys();
    if (!first) return true;
    if (terms.shared || first.terms.shared) return terms.shared === first.terms.shared;
    return limitOf(terms) === limitOf(first.terms) && this.holds.size < limitOf(terms);
  }

  #usedKey({ terms, waits }: Claim): CallError | undefined {
    const name = `lock ${JSON.stringify(this.#name)}`;
    const run = this.#lastRun(terms.onceFor)?.message;
    const [holder] = this.holds.values();
    // A holder that has not started its work may still give the key back.
    const awaitsHolder = run?.outcome === "running" && waits && (terms.awaitOutcome || !holder?.started);
    if (run && !awaitsHolder && (run.outcome === "succeeded" || !terms.retryFailed)) {
      return new CallError("closed", `${name} has already run for ${JSON.stringify(terms.onceFor)}`, { run });
    }
    return undefined;
  }

  /** The limit in use is that of the holders, or else of the first waiter. */
  #otherLimit({ terms, waits }: Claim): CallError | undefined {
    const [first = this.#queue.first] = this.holds.keys();
    const limitInUse = limitOf(first?.terms ?? terms);
    const mayQueue = waits && terms.awaitsLimit && Math.min(limitOf(terms), limitInUse) > 1;
    if (limitOf(terms) === limitInUse || mayQueue) return undefined;
    const message = `lock ${JSON.stringify(this.#name)} is in use with a limit of ${limitInUse}`;
    return new CallError("limit", message, { limitInUse });
  }

  #closed({ waits }: Claim): CallError | undefined {
    const name = `lock ${JSON.stringify(this.#name)}`;
    if (this.#closures.has("period") || (this.#closures.has("delay") && !waits)) {
      return new CallError("closed", `${name} is closed by a period or lock-delay`, { opensInMs: this.#opensInMs() });
    }
    return undefined;
  }

  /** A key that is still asked for is not forgotten. A `rememberMs` other than the default is a window, and stays one. */
  #refuse(claim: Claim, refusal: CallError): void {
    const { onceFor, rememberMs = defaultRememberMs } = claim.terms;
    const run = refusal.info.run && this.#lastRun(onceFor);
    const isRenewable = run?.rememberMs === defaultRememberMs && rememberMs === defaultRememberMs;
    if (isRenewable && run.until - Date.now() <= defaultRememberMs / 2) {
      this.#runs.set(onceFor!, { ...run, until: Date.now() + defaultRememberMs });
    }
    claim.refused(refusal);
  }

  #busy({ owner }: Claim): CallError {
    const owners = Array.from(this.holds.keys(), (claim) => claim.owner);
    const { label, host } = owners.includes(owner) ? owner : (owners[0] ?? owner);
    const message = `lock ${JSON.stringify(this.#name)} is ${heldBy({ label, host })}`;
    return new CallError(owners.includes(owner) ? "held-by-you" : "busy", message, { holder: { label, host } });
  }

  #grant(claim: Claim): void {
    const { shared = false, onceFor, oncePerMs, retryFailed, maxHoldMs } = claim.terms;
    const [first] = this.holds.values();
    const slot = shared ? 0 : this.#takeSlot();
    const number = this.#issuer.nextNumber();
    const token = (shared && first?.grant.token) || this.#issuer.token(number, this.#name, shared, slot);
    const hold: Hold = { grant: { number, token, onceFor, unconfirmed: onceFor !== undefined }, slot, since: monotonicMs(), revoked: false, started: false };
    this.holds.set(claim, hold);
    if (maxHoldMs) hold.stopTimer = startTestTimer(maxHoldMs, () => this.#endMaxHold(claim, hold));
    if (onceFor !== undefined) this.#startRun(onceFor, claim.owner);
    if (oncePerMs && !retryFailed) this.#close("period", oncePerMs * closedShare);
    claim.granted(hold.grant);
    if (onceFor !== undefined || oncePerMs) this.#refuseRuledOut();
  }

  #takeSlot(): number {
    const free = this.#slots.indexOf(false);
    const slot = free < 0 ? this.#slots.length : free;
    this.#slots[slot] = true;
    return slot;
  }

  /** The holder has one TTL to release the lock. */
  #endMaxHold(claim: Claim, hold: Hold): void {
    hold.revoked = true;
    hold.stopTimer = startTestTimer(claim.owner.ttlMs, () => this.end(claim, "lost"));
    claim.owner.revoked({ grant: hold.grant.number, cause: "max-hold" });
  }

  #record({ onceFor, oncePerMs, retryFailed, rememberMs = defaultRememberMs, lockDelayMs }: LockTerms, ending: Ending, hold: Hold): void {
    const heldMs = monotonicMs() - hold.since;
    if (onceFor !== undefined) this.#endRun(onceFor, hold.started ? ending : "unused", rememberMs);
    if (oncePerMs && ending === "unused") this.#reopen("period");
    else if (oncePerMs && retryFailed && ending === "succeeded") this.#close("period", oncePerMs * closedShare - heldMs);
    if (lockDelayMs && ending === "lost") this.#close("delay", lockDelayMs);
    if (onceFor !== undefined || oncePerMs) this.#refuseRuledOut();
  }

  #lastRun(key: string | undefined): Run | undefined {
    const run = key === undefined ? undefined : this.#runs.get(key);
    return run && Date.now() < run.until ? run : undefined;
  }

  #startRun(key: string, { label, host }: Owner): void {
    const earlier = this.#lastRun(key);
    const attempts = (earlier?.message.attempts ?? 0) + 1;
    this.#runs.set(key, { message: { key, outcome: "running", attempts, label, host }, until: Infinity, earlier });
  }

  #endRun(key: string, ending: Ending, rememberMs: number): void {
    const { message, earlier } = this.#runs.get(key)!;
    if (ending !== "unused") {
      const outcome = ending === "ended" ? "lost" : ending;
      this.#runs.set(key, { message: { ...message, outcome }, until: Date.now() + rememberMs, rememberMs });
    } else if (earlier) {
      this.#runs.set(key, earlier);
    } else {
      this.#runs.delete(key);
    }
  }

  #close(cause: "period" | "delay", durationMs: number): void {
    if (durationMs <= 0) return;
    this.#reopen(cause);
    const stopTimer = startTestTimer(durationMs, () => {
      this.#reopen(cause);
      this.#advance();
    });
    this.#closures.set(cause, { until: Date.now() + Math.round(durationMs), stopTimer });
  }

  #reopen(cause: "period" | "delay"): void {
    this.#closures.get(cause)?.stopTimer();
    this.#closures.delete(cause);
  }

  #refuseRuledOut(): void {
    for (const claim of this.#queue.toArray()) {
      const refusal = this.#usedKey(claim) ?? this.#closed(claim);
      if (refusal && this.#queue.delete(claim)) this.#refuse(claim, refusal);
    }
  }

  #advance(): void {
    for (let next; (next = this.#queue.first) && this.#hasRoom(next); ) {
      this.#queue.delete(next);
      this.#grant(next);
    }
  }
}

function limitOf({ limit = 1 }: LockTerms): number {
  return limit;
}

function describeHolder({ owner, terms }: Claim, { grant, since }: Hold): HolderMessage {
  const heldMs = String(Math.round(monotonicMs() - since));
  return { sessionId: owner.id, label: owner.label, host: owner.host, token: grant.token, shared: terms.shared, heldMs };
}
