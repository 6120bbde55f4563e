import type { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { BusyError, LimitError, UnavailableError } from "../errors.js";
import { CallError, OutageError, failedAs, heldBy } from "../rpc/call-error.js";
import type { LockMessage, LockTerms } from "../rpc/messages.js";
import { setImmediate } from "../runtime.js";
import { processHold, startTimeout, within } from "../timers.js";
import { warn } from "../warning.js";
import { Attempt, type Caller } from "./attempt.js";
import { enclosingHoldings } from "./callbacks.js";
import type { Holding } from "./holding.js";
import type { Sessions } from "./sessions.js";

/** How long a caller whose wait is over waits for an answer of the service. A cancellation continues afterwards. */
const graceMs = 1000;
/** How many attempts in a row may end with their session or grant right after they were made. */
const maxQuickRetries = 5;
/** The pauses of a caller that waits for room in a quota double from the first to the longest. */
const firstRoomPauseMs = 200;
const maxRoomPauseMs = 5000;

/** The time that a call may spend waiting. It starts to run when the client is connected, or has failed to connect. */
export class WaitBudget {
  readonly #createdAt = monotonicMs();
  #deadline: number | undefined;

  constructor(readonly totalMs: number) {}

  get started(): boolean {
    return this.#deadline !== undefined;
  }

  get spent(): boolean {
    return this.totalMs === 0 || (this.#deadline !== undefined && monotonicMs() >= this.#deadline);
  }

  /** Counts the time that connecting has taken, and reports whether some is left to try again. */
  outlastsOutage(): boolean {
    // A wait without a limit is the default, and must not hide a wrong address.
    if (this.totalMs === Infinity) return false;
    this.#deadline ??= this.#createdAt + this.totalMs;
    return !this.spent;
  }

  remainingMs(): number {
    const time = monotonicMs();
    this.#deadline ??= time + this.totalMs;
    return this.#deadline - time;
  }
}

/** Obtains a grant, through lost sessions. It rejects with a public error, or with the reason of the cancellation. */
export function acquire(sessions: Sessions, terms: LockTerms, budget: WaitBudget, cancellation: Cancellation): Promise<Holding> {
  return new Promise((resolve, reject) => {
    cancellation.throwIfCancelled();
    new Acquisition(sessions, terms, budget, resolve, reject).begin(cancellation);
  });
}

/** One caller's wait for one lock. It never yields between attempts, so callers keep their order. */
class Acquisition implements Caller {
  readonly enclosing = enclosingHoldings();
  #attempt!: Attempt;
  #unsubscribe: (() => void) | undefined;
  #stopTimer: (() => void) | undefined;
  /** Whether the time is up, and the attempt only awaits the service's word. */
  #expired = false;
  #ending = false;
  #retriedAt = -Infinity;
  #quickRetries = 0;
  #roomPauseMs = 0;
  /** The other limit with which it has found the lock in use. */
  #awaitedLimit: number | undefined;
  /** Why the last session could not be opened. */
  #outage: OutageError | undefined;
  /** When the caller gives up, if that kind of outage goes on. */
  #outageEndsAt = Infinity;
  /** When the caller began, or last lost an open session. */
  #absentSince = monotonicMs();

  constructor(
    private readonly sessions: Sessions,
    private readonly terms: LockTerms,
    private readonly budget: WaitBudget,
    private readonly resolve: (holding: Holding) => void,
    private readonly reject: (reason: unknown) => void,
  ) {}

  begin(cancellation: Cancellation): void {
    processHold.add();
    this.#start();
    this.#unsubscribe = cancellation.subscribe((reason) => this.#fail(reason));
  }

  connected(): void {
    if (this.#attempt.session.isConnected) this.sessions.hasReachedService = true;
    if (this.budget.totalMs === Infinity || this.#stopTimer) return;
    const remainingMs = this.budget.remainingMs();
    if (!this.#attempt.waits) return;
    // Timers run before sockets are read, so after a blocked event loop the grant may be there already.
    this.#stopTimer = this.sessions.transport.startWaitTimer(remainingMs, () => setImmediate(() => this.#expire()));
  }

  queued(): void {
    this.#outage = undefined;
    if (this.#expired) this.#timeOut();
  }

  granted(holding: Holding): void {
    this.#end();
    this.resolve(holding);
  }

  outlastsOutage(): boolean {
    return this.budget.outlastsOutage();
  }

  refused(error: CallError): void {
    const { lock } = this.terms;
    if (error instanceof OutageError && this.#attempt.session.id === undefined && this.#outlasts(error)) {
      if (error.maxWaitMs !== this.#outage?.maxWaitMs) this.#outageEndsAt = monotonicMs() + error.maxWaitMs;
      this.#outage = error;
      return monotonicMs() < this.#outageEndsAt ? this.#restart() : this.#fail(error.toPublic(lock));
    }
    if (error.lacksRoom && this.budget.outlastsOutage()) return this.#awaitRoom();
    const limitInUse = this.#awaitableLimit(error);
    if (limitInUse && !this.#attempt.waits) {
      return this.refused(new CallError("busy", `it is in use with limit ${limitInUse}`, error.info));
    }
    // A request that already awaits the limit was refused by a service that cannot queue it.
    if (limitInUse && !this.#awaitedLimit) return this.#awaitLimit(limitInUse);
    // With time left, the request was a try only because of maxWaits.
    if (this.#attempt.waits || this.budget.spent || !failedAs(error, "busy", "held-by-you", "closed")) return this.#fail(error.toPublic(lock));
    if (this.#mayWait()) return this.#restart();
    const message = `lock ${JSON.stringify(lock)} is not free, and ${this.sessions.settings.maxWaits} requests of this client are waiting already`;
    this.#fail(new LimitError(`${message}: raise maxWaits, or start fewer at once`, { lock }));
  }

  retry(): void {
    const time = monotonicMs();
    this.#quickRetries = time - this.#retriedAt < this.sessions.settings.timing.intervalMs ? this.#quickRetries + 1 : 0;
    this.#retriedAt = time;
    this.#absentSince = time;
    if (this.#quickRetries < maxQuickRetries) return this.#restart();
    this.#fail(new CallError("unavailable", "the service keeps ending the sessions or grants of this client").toPublic(this.terms.lock));
  }

  /** Backs off, and asks again. At the end of the wait, that request is a try. */
  #awaitRoom(): void {
    this.#roomPauseMs = Math.min(Math.max(2 * this.#roomPauseMs, firstRoomPauseMs), maxRoomPauseMs);
    const pauseMs = Math.min(this.#roomPauseMs * (0.5 + Math.random() / 2), this.budget.remainingMs());
    void this.#attempt.withdraw();
    this.#expired = true; // The wait's timer may have fired already, and must not end the refused attempt.
    this.#stopTimer?.();
    this.#stopTimer = startTimeout(pauseMs, () => this.#restart());
  }

  /**
   * Returns the other limit that has refused the request, if it may wait for that to end. A deployment that changes a
   * limit uses both for a while. An endless wait would hide a limit that is simply wrong.
   */
  #awaitableLimit({ kind, info: { limitInUse = 1 } }: CallError): number | undefined {
    const { limit = 1, candidate } = this.terms;
    const isFinite = this.budget.totalMs > 0 && this.budget.totalMs < Infinity;
    return kind === "limit" && isFinite && !candidate && Math.min(limit, limitInUse) > 1 ? limitInUse : undefined;
  }

  #awaitLimit(limitInUse: number): void {
    const { lock, limit } = this.terms;
    this.#awaitedLimit = limitInUse;
    const cause = `lock ${JSON.stringify(lock)} is in use with limit ${limitInUse}, not ${limit}`;
    warn(`${cause}; waiting until its holders have left`);
    void this.#attempt.withdraw();
    this.#restart();
  }

  #outlasts(outage: OutageError): boolean {
    if (this.budget.totalMs !== Infinity) return this.budget.outlastsOutage();
    // A job that gives up may never run, so it tries a known service for one TTL.
    const isPatient = this.terms.onceFor !== undefined && this.sessions.hasReachedService;
    return outage.provesAddress || (isPatient && monotonicMs() < this.#absentSince + this.sessions.settings.timing.ttlMs);
  }

  #mayWait(): boolean {
    return this.sessions.waits < this.sessions.settings.maxWaits;
  }

  #start(): void {
    const session = this.sessions.current();
    const waits = !this.budget.spent && this.#mayWait();
    const terms: LockTerms = waits && this.#awaitedLimit ? { ...this.terms, awaitsLimit: true } : this.terms;
    this.#attempt = new Attempt(session, terms, waits, this);
    if (this.#attempt.waits) this.sessions.waits++;
    session.submit(this.#attempt);
    // While a lost session is replaced, a wait that has begun keeps running.
    if (session.isConnected || this.budget.started) this.connected();
  }

  #restart(): void {
    this.#stop();
    this.#expired = false;
    this.#start();
  }

  #stop(): void {
    this.#stopTimer?.();
    this.#stopTimer = undefined;
    if (this.#attempt.waits) this.sessions.waits--;
  }

  #end(): void {
    this.#ending = true;
    this.#stop();
    this.#unsubscribe?.();
    processHold.remove();
  }

  #fail(reason: unknown): void {
    if (this.#ending) return;
    this.#end();
    void within(graceMs, this.#attempt.withdraw()).then(() => this.reject(reason));
  }

  /** The time is up. Unless the request is known to be queued, the service may be about to grant it. */
  #expire(): void {
    const attempt = this.#attempt;
    if (this.#ending || this.#expired || !attempt.waits) return;
    this.#expired = true;
    if (this.#outage && !attempt.session.isConnected) return this.#fail(this.#outage.toPublic(this.terms.lock));
    if (attempt.heldBack) return this.#timeOut();
    // Others may have been refused because of a grant that is on its way, so nobody else would run the job.
    if (this.terms.oncePerMs !== undefined || this.terms.onceFor !== undefined) attempt.reconfirm();
    if (attempt.placed) this.#timeOut();
    else this.#stopTimer = startTimeout(graceMs, () => this.#timeOut());
  }

  #timeOut(): void {
    if (this.#ending) return;
    this.#end();
    void this.#timeoutError().then(this.reject);
  }

  /** The lock is called busy only if the service says so. */
  async #timeoutError(): Promise<Error> {
    const { lock } = this.terms;
    const { placed, heldBack, session, overload } = this.#attempt;
    const answers = Promise.all([withinGrace(this.#attempt.withdraw()), withinGrace(this.sessions.peek(lock))]);
    const [confirmed, state] = await processHold.during(answers);
    const message = `lock ${JSON.stringify(lock)} was not granted within ${this.budget.totalMs} ms`;
    // A request that was held back had earlier ones of this client before it.
    const busy = placed || (state !== undefined && ((heldBack && session.isConnected) || isInUse(state, session.id)));
    if (confirmed && busy && !overload) {
      const first = state?.holders?.[0];
      const holder = first && { label: first.label ?? "", host: first.host ?? "" };
      const cause = this.#awaitedLimit ? `${message}; it was in use with limit ${this.#awaitedLimit}` : message;
      return new BusyError(holder ? `${cause}; ${heldBy(holder)}` : cause, { lock, holder });
    }
    const cause = overload?.message ?? session.renewalError ?? "it has not confirmed that the lock is busy";
    return new UnavailableError(`${message}, and the Holdfast service is unavailable: ${cause}`, { lock });
  }
}

/** Reports whether another session holds the lock. A grant of this one may be the answer that never arrived. */
function isInUse({ holders = [] }: LockMessage, sessionId: string | undefined): boolean {
  return holders.some((holder) => holder.sessionId !== sessionId);
}

function withinGrace<T>(promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stop = startTimeout(graceMs, () => resolve(undefined));
    void promise.then(resolve, reject).finally(stop);
  });
}
