import { Cancellation } from "../cancellation.js";
import { LockLostError, type LossReason } from "../errors.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { GrantMessage, LockTerms, RequestOf, ResponseOf } from "../rpc/messages.js";
import { processHold, startTimer } from "../timers.js";
import type { Request } from "../transport.js";
import { warn } from "../warning.js";
import type { Session, Settlement } from "./session.js";

/** Why a grant or session ended. */
export interface Loss {
  readonly reason: LossReason;
  readonly detail?: string | undefined;
}

/** How the work under a grant went. `unused` means that the caller never saw the grant. */
export type Outcome = "done" | "failed" | "unused";

const released: Loss = { reason: "released" };
const unrecorded = "the outcome of the run may not be recorded";

/** The state of one grant, from its arrival until its release. */
export class Holding {
  /** Cancelled on loss and on release. Its listeners get no reason; they call `error`. */
  readonly ended = new Cancellation();
  readonly number: string;
  readonly token: string;
  /** Whether the grant came with a key that stays unused until `ConfirmRun`. */
  readonly unconfirmed: boolean;
  readonly #confirmByFrame: boolean;
  /** Whether its request has waited behind another holder. */
  wasQueued = false;
  /** Whether a loss is certain to be reported in another way than by a warning. */
  reported = false;
  /** Whether a callback runs under it, whose call rejects after a loss. */
  hasCallback = false;
  /** Whether its handle was garbage-collected, so that nothing can release it. */
  dropped = false;
  /** How its owner has said that the work went. It is set by the first release. */
  outcome: Outcome | undefined;
  /** How many callers go on until it is lost, so that a grace would not help them. */
  #lossWaiters = 0;
  #loss: Loss | undefined;
  #error: LockLostError | undefined;
  #observers = 0;
  #release: Promise<unknown> | undefined;
  #refund: Promise<boolean> | undefined;

  constructor(
    readonly session: Session,
    readonly terms: LockTerms,
    grant: GrantMessage,
  ) {
    this.number = grant.number;
    this.token = grant.token;
    this.unconfirmed = grant.unconfirmed ?? false;
    this.#confirmByFrame = grant.confirmByFrame ?? false;
  }

  /** Reads the worker's reports and the clock, and returns how long the grant is certain to last. */
  remainingMs(): number {
    const remainingMs = this.#loss ? 0 : this.session.remainingMs();
    return this.#loss ? 0 : remainingMs;
  }

  check(): void {
    if (this.remainingMs() === 0) throw this.error();
  }

  /** Makes a call about this grant, and repeats it for at most one TTL. It rejects with the loss, or with a public error. */
  call<M extends "SignToken" | "ConfirmRun">(method: M, fields: Omit<RequestOf<M>, "session" | "token">): Promise<ResponseOf<M>> {
    const { session } = this;
    const request = { session: session.ref, token: this.token, ...fields } as RequestOf<M>;
    return this.#await(() => session.transport.call(method, request, this.ended));
  }

  /** Uses up the key of an unconfirmed grant. It is repeated and rejects as `call` does. */
  confirm(): Promise<object> {
    return this.#confirmByFrame ? this.#await(() => this.#sendConfirmation()) : this.call("ConfirmRun", {});
  }

  #sendConfirmation(): Promise<object> {
    const { link } = this.session;
    const { promise, resolve, reject } = Promise.withResolvers<object>();
    const body = { token: this.token };
    const request: Request<"ConfirmRun"> = { method: "ConfirmRun", body, answered: resolve, failed: reject };
    link.send(request);
    const unsubscribe = this.ended.subscribe(() => {
      link.withdraw(request);
      reject(this.error());
    });
    return promise.finally(unsubscribe);
  }

  async #await<T>(start: () => Promise<T>): Promise<T> {
    this.check();
    try {
      return await processHold.during(start());
    } catch (error) {
      if (failedAs(error, "session-lost")) this.session.apply({ type: "ended" });
      if (failedAs(error, "not-held")) this.lose({ reason: "revoked" });
      this.check();
      throw error instanceof CallError ? error.toPublic(this.terms.lock) : error;
    }
  }

  /** Whether the grant is known to have ended in another way than by its release. */
  get lost(): boolean {
    return this.#loss !== undefined && this.#loss.reason !== "released";
  }

  /** Whether its owner has asked for the release, which confirms that the work has stopped. */
  get releasing(): boolean {
    return this.outcome !== undefined;
  }

  /** Whether work may be running under it, and can still release it. */
  get inUse(): boolean {
    return !this.releasing && !this.dropped;
  }

  /** Whether the service records how its work has ended. */
  get isJob(): boolean {
    return this.terms.onceFor !== undefined || this.terms.retryFailed === true;
  }

  /** Whether the grant has used up a period. A key is used only by its confirmation. */
  get needsRefund(): boolean {
    return this.terms.oncePerMs !== undefined;
  }

  /** Gives back the period or the key, and reports whether the service has confirmed that. The work must not start afterwards. */
  refund(): Promise<boolean> {
    const { transport, ref, ended } = this.session;
    // A refusal is final: the grant may have been revoked.
    this.#refund ??= transport.call("RefundPeriod", { session: ref, token: this.token }, ended).then(() => true, () => false);
    return this.#refund;
  }

  /** Whether its release tells the service how a run has ended. */
  carriesOutcome(outcome: Outcome): boolean {
    return this.isJob && outcome !== "unused" && !this.lost;
  }

  /** Has the closing of the client end the grant at once. The result undoes that. */
  awaitLoss(): () => void {
    this.#lossWaiters++;
    if (this.session.draining) this.lose({ reason: "closed" });
    return () => this.#lossWaiters--;
  }

  get awaitsLoss(): boolean {
    return this.#lossWaiters > 0;
  }

  /** Describes the end of a grant that has ended. */
  error(): LockLostError {
    const { reason, detail } = this.#loss ?? released;
    return (this.#error ??= new LockLostError(this.terms.lock, reason, { detail }));
  }

  /** Subscribes to the end on behalf of a caller who then needs no warning. The result unsubscribes. */
  observe(listener: () => void): () => void {
    let subscribed = true;
    this.#observers++;
    const unsubscribe = this.ended.subscribe(listener);
    return () => {
      if (subscribed) this.#observers--;
      subscribed = false;
      unsubscribe();
    };
  }

  /** Records the end. The caller calls `notify` once all state is consistent, because listeners may read it. */
  markEnded(loss: Loss): void {
    this.#loss ??= loss;
  }

  /** Tells the listeners of the end. A loss that nobody listens for is logged. */
  notify(): void {
    if (this.ended.cancelled) return;
    // A callback may run on for long after a loss, except when its client is being closed.
    const expected = this.reported || this.releasing || this.#observers > 0 || (this.hasCallback && this.#loss?.reason === "closed");
    if (this.lost && !expected) warn(this.error().message);
    this.ended.cancel();
  }

  /** Records the end and notifies the listeners. */
  lose(loss: Loss): void {
    this.markEnded(loss);
    this.notify();
  }

  /**
   * Releases the grant, waiting briefly for the confirmation, or for a run while the lease lasts. The first call
   * returns the loss that came before it, if any. It never rejects.
   */
  release(outcome: Outcome): Promise<LockLostError | undefined> {
    if (this.releasing) return Promise.resolve(this.#release).then(() => undefined);
    this.outcome = outcome;
    this.remainingMs();
    this.markEnded(released);
    const release = this.#awaitSettlement(this.session.release(this, outcome), outcome);
    this.#release = release;
    this.notify();
    return release;
  }

  #awaitSettlement(settlement: Promise<Settlement>, outcome: Outcome): Promise<LockLostError | undefined> {
    return new Promise((resolve) => {
      let late = false;
      const { ttlMs, releaseWaitMs } = this.session.timing;
      const stopTimer = startTimer(this.carriesOutcome(outcome) ? ttlMs : releaseWaitMs, () => {
        late = true;
        resolve(this.#lossAt("abandoned", outcome));
      });
      void settlement.then((result) => {
        stopTimer();
        const loss = this.#lossAt(result, outcome);
        if (late && loss && !this.lost && outcome !== "unused") warn(loss.message);
        resolve(loss);
      });
    });
  }

  #lossAt(result: Settlement, outcome: Outcome): LockLostError | undefined {
    if (this.lost) return this.error();
    const detail = this.carriesOutcome(outcome) ? unrecorded : undefined;
    if (result === "answered" || (result === "abandoned" && !detail)) return undefined;
    const reasons = {
      revoked: "revoked",
      "max-hold": "max-hold",
      "session-lost": "session-ended",
      abandoned: "unreachable",
    } as const;
    return new LockLostError(this.terms.lock, reasons[result], { detail });
  }
}

/** Releases the holdings concurrently, and returns the first loss among them. */
export function releaseHoldings(holdings: readonly Holding[], outcome: Outcome): Promise<LockLostError | undefined> {
  if (holdings.length === 1) return holdings[0]!.release(outcome);
  return Promise.all(holdings.map((holding) => holding.release(outcome))).then((losses) => losses.find((loss) => loss !== undefined));
}
