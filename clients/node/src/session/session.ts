import { Cancellation } from "../cancellation.js";
import { type Instant, elapsedMs } from "../clock.js";
import type { Timing } from "../config/settings.js";
import type { Assignment, Renewed, Report } from "../renewal/protocol.js";
import { type Renewable, renewer } from "../renewal/renewer.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { GrantMessage, LockTerms, RequestId, RequestOf, SessionRef } from "../rpc/messages.js";
import type { Service } from "../rpc/service.js";
import { sleep, within } from "../timers.js";
import { Holding, type Loss } from "./holding.js";
import { Lanes } from "./lanes.js";

/** The result of a call that gives something back. `abandoned` means that the session ended first. */
type Settlement = "answered" | "session-lost" | "abandoned";

/** One session at the service: its lease, its grants and its lanes. */
export class Session implements Renewable {
  /** Cancelled, with a `session-lost` error, when the session can no longer be used. */
  readonly ended = new Cancellation();
  /** Resolves when the service has been told of the end, or could not be. */
  readonly finished: Promise<void>;
  readonly lanes = new Lanes();
  readonly #holdings = new Map<string, Holding>();
  /** Revocations of grants whose own response has not arrived. */
  readonly #earlyRevocations = new Map<string, Loss>();
  readonly #releases = new Set<Promise<Settlement>>();
  /** Cuts short the delay before `EndSession`. */
  readonly #closing = new Cancellation();
  /** Stops the attempts to send `EndSession`. */
  readonly #abandoned = new Cancellation();
  readonly #stopRenewal: () => void;
  readonly #idleTimer: NodeJS.Timeout;
  #deadlineTimer: NodeJS.Timeout | undefined;
  #renewedAt: Instant;
  #contended = new Set<string>();
  /** What has prevented renewal since it last succeeded. */
  #obstacle: Loss | undefined;
  #loss: Loss | undefined;
  #pins = 0;

  constructor(
    readonly service: Service,
    readonly timing: Timing,
    readonly ref: SessionRef,
    openedAt: Instant,
  ) {
    this.#renewedAt = openedAt;
    this.#stopRenewal = renewer.add(this);
    this.#idleTimer = setTimeout(() => this.#pins === 0 && this.#end({ reason: "closed" }), timing.intervalMs).unref();
    this.finished = new Promise((resolve) => this.ended.subscribe(resolve)).then(() => this.#sendEnd());
    this.#watchDeadline();
  }

  /** The error of the last keepalive, if it failed. */
  get renewalError(): string | undefined {
    return this.#obstacle?.detail;
  }

  /** Reads the worker's reports and the clock, and returns the rest of the lease. */
  remainingMs(): number {
    renewer.drain();
    const remainingMs = this.timing.ttlMs - this.timing.marginMs - elapsedMs(this.#renewedAt);
    if (remainingMs <= 0) this.#end(this.#obstacle ?? { reason: "expired" });
    return this.#loss ? 0 : remainingMs;
  }

  isContended(holding: Holding): boolean {
    return this.#contended.has(holding.number);
  }

  /** Keeps the session from ending as idle, until the matching call of `unpin`. */
  pin(): void {
    this.#pins++;
  }

  unpin(): void {
    if (--this.#pins === 0 && !this.#loss) this.#idleTimer.refresh();
  }

  /** Records the grant that answered a request. It may have been revoked already. */
  hold(id: RequestId, terms: LockTerms, grant: GrantMessage): Holding {
    const holding = new Holding(this, terms, grant);
    const loss = this.#earlyRevocations.get(grant.number) ?? this.#loss;
    if (loss) holding.markEnded(loss);
    this.#holdings.set(grant.number, holding);
    this.pin();
    this.lanes.settle(id);
    if (!this.lanes.inUse) this.#earlyRevocations.clear();
    return holding;
  }

  /** Releases a grant. An unused one first gives back its period or its key. */
  async release(holding: Holding, outcome: "done" | "failed" | "unused"): Promise<Settlement> {
    const send = async (): Promise<Settlement> => {
      if (outcome === "unused" && (holding.terms.oncePerMs || holding.terms.onceFor)) {
        // A refusal is final: the grant may have been revoked, or the cluster may be too old for refunds.
        const request = { session: this.ref, token: holding.token };
        await this.service.call("RefundPeriod", request, { cancellation: this.ended, background: true }).catch(() => {});
      }
      const failed = outcome !== "done" || holding.lost || undefined;
      return this.#settle("Release", { session: this.ref, grant: holding.number, failed });
    };
    const release = send();
    this.#releases.add(release);
    const result = await release;
    this.#releases.delete(release);
    this.#holdings.delete(holding.number);
    return result;
  }

  /** Withdraws a request, which also releases its grant if it has one. */
  async cancel(id: RequestId): Promise<Settlement> {
    this.pin();
    const result = await this.#settle("Cancel", { session: this.ref, request: id });
    this.lanes.settle(id);
    return result;
  }

  /** Ends the session. It waits at most `waitMs` for pending releases, and as long again for the service. */
  async close(waitMs: number): Promise<void> {
    // Ending the session first would lose the outcome of a once-per run.
    if (this.#releases.size > 0) await within(waitMs, Promise.all(this.#releases));
    this.#end({ reason: "closed" });
    this.#closing.cancel();
    await within(waitMs, this.finished);
    this.#abandoned.cancel();
  }

  assignment(): Assignment {
    const { transport, server } = this.service;
    const credentials = transport.credentials.source();
    return { session: this.ref, addresses: transport.addresses, server, credentials, timing: this.timing, renewedAt: this.#renewedAt };
  }

  apply(report: Report): void {
    switch (report.type) {
      case "renewed":
        return this.#renewed(report);
      case "failed":
        this.#obstacle = { reason: "unreachable", detail: report.message };
        return;
      case "stalled":
        this.#obstacle = { reason: "stalled" };
        return;
      case "expired":
        return this.#end(this.#obstacle ?? { reason: "expired" });
      case "ended":
        return this.#end({ reason: "session-ended" });
    }
  }

  #renewed({ sentAt, revoked, contended, server, afterFailure }: Renewed): void {
    for (const { grant, cause, by } of revoked) {
      const loss: Loss = cause === "max-hold" ? { reason: cause } : { reason: "revoked", detail: by };
      const holding = this.#holdings.get(grant);
      if (holding) holding.markEnded(loss);
      else if (this.lanes.inUse) this.#earlyRevocations.set(grant, loss);
    }
    this.#renewedAt = sentAt;
    this.#obstacle = undefined;
    this.#contended = new Set(contended);
    this.service.followKeepalive(server, afterFailure);
    for (const { grant } of revoked) this.#holdings.get(grant)?.ended.cancel();
  }

  /** Notices the expiry even if the worker is dead. */
  #watchDeadline(): void {
    const remainingMs = this.remainingMs();
    if (remainingMs > 0) this.#deadlineTimer = setTimeout(() => this.#watchDeadline(), Math.ceil(remainingMs)).unref();
  }

  /**
   * Sends a release or cancellation until it is answered or the session ends. It unpins
   * the session after the first round of attempts, because ending an otherwise idle
   * session has the same effect.
   */
  async #settle<M extends "Release" | "Cancel">(method: M, request: RequestOf<M>): Promise<Settlement> {
    const send = async (): Promise<Settlement | undefined> => {
      try {
        await this.service.call(method, request, { cancellation: this.ended, background: true });
        return "answered";
      } catch (error) {
        if (this.#loss) return "abandoned";
        if (!failedAs(error, "session-lost")) return undefined;
        this.apply({ type: "ended" });
        return "session-lost";
      }
    };
    let result = await send();
    this.unpin();
    while (result === undefined) {
      await sleep(this.timing.intervalMs, this.ended, { ref: false }).catch(() => {});
      result = await send();
    }
    return result;
  }

  #end(loss: Loss): void {
    if (this.#loss) return;
    this.#loss = loss;
    this.#stopRenewal();
    clearTimeout(this.#idleTimer);
    clearTimeout(this.#deadlineTimer);
    for (const holding of this.#holdings.values()) holding.markEnded(loss);
    this.ended.cancel(new CallError("session-lost", `the session was lost (${loss.reason})`));
    for (const holding of this.#holdings.values()) holding.ended.cancel();
  }

  /** Tells the service, so that waiters need not wait for the expiry. A failure changes nothing else. */
  async #sendEnd(): Promise<void> {
    const reason = this.#loss?.reason;
    if (reason === "session-ended") return;
    if (reason !== "closed") {
      // After a missed deadline, the margin is the time that the work has to stop.
      await sleep(this.timing.marginMs, this.#closing, { ref: false }).catch(() => {});
      // EndSession would confirm that the work has stopped, and so skip its lock-delay.
      if ([...this.#holdings.values()].some(({ terms }) => terms.lockDelayMs)) return;
    }
    const options = { cancellation: this.#abandoned, background: true };
    await this.service.call("EndSession", { session: this.ref }, options).catch(() => {});
  }
}
