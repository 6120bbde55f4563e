import { Cancellation } from "../cancellation.js";
import { CallError } from "../rpc/call-error.js";
import type { RequestId, SessionRef } from "../rpc/messages.js";
import type { Service } from "../rpc/service.js";
import { sleep } from "../timers.js";
import type { Channel, Request } from "../transport.js";
import { type Acquire, type LineOwner, UnaryLine } from "./unary-line.js";
import { UnaryWaits } from "./unary-waits.js";

/** The most waiters that a read of a lock lists. */
const queueLimit = 1000;
const membersIntervalMs = 5000;

/** Carries each request of a session in a call of its own, for servers and proxies that refuse frames. */
export class UnaryChannel implements Channel, LineOwner {
  readonly closed = new Cancellation();
  readonly #service: Service;
  readonly #session: SessionRef;
  readonly #waits: UnaryWaits;
  readonly #lines = new Map<string, UnaryLine>();
  readonly #calls = new Map<Request, Cancellation>();
  /** Acquires that keep their place in a line until they are cancelled, because the service may have them queued. */
  readonly #withdrawn = new Map<RequestId, Acquire>();

  constructor(service: Service, session: SessionRef) {
    this.#service = service;
    this.#session = session;
    this.#waits = new UnaryWaits(service, this.closed);
    this.#followMembers().catch(() => {});
  }

  get idle(): boolean {
    return this.#calls.size + this.#lines.size === 0;
  }

  send(request: Request): void {
    if (!isAcquire(request)) return this.start(request);
    const { lock } = request.body;
    const line = this.#lines.get(lock) ?? new UnaryLine(lock, this);
    this.#lines.set(lock, line);
    line.add(request);
  }

  resend(request: Request): void {
    if (!isAcquire(request) || !this.#calls.has(request)) return;
    this.#stop(request);
    this.start(request);
    this.#lines.get(request.body.lock)?.reconfirm(request);
  }

  withdraw(request: Request): void {
    const sent = this.#stop(request);
    if (!isAcquire(request)) return;
    if (sent) this.#withdrawn.set(request.body.request, request);
    else this.#leaveLine(request);
  }

  isHeldBack(request: Request): boolean {
    return isAcquire(request) && (this.#lines.get(request.body.lock)?.isHeldBack(request) ?? false);
  }

  /** Sends the waits again, after a keepalive has failed. */
  check(): void {
    this.#waits.interrupt();
  }

  close(): void {
    this.closed.cancel();
    for (const request of this.#calls.keys()) this.#stop(request);
    this.#lines.clear();
  }

  start(request: Request): void {
    const cancellation = new Cancellation();
    this.#calls.set(request, cancellation);
    const session = this.#session;
    const answer =
      isAcquire(request) && request.body.waitForever
        ? this.#waits.wait({ session, ...request.body }, cancellation, (error) => request.deferred?.(error))
        : this.#service.call(request.method, { session, ...request.body } as never, cancellation);
    const finish = (report: () => void): void => {
      if (cancellation.cancelled) return;
      this.#calls.delete(request);
      this.#settled(request);
      report();
    };
    answer.then(
      (response) => finish(() => request.answered(response)),
      (error: unknown) => finish(() => request.failed(error instanceof CallError ? error : new CallError("invalid", String(error)))),
    );
  }

  async countQueued(lock: string): Promise<number> {
    const response = await this.#service.callOnce("GetLock", { lock, queueLimit }, this.closed);
    return response.lock?.queue?.filter(({ sessionId }) => sessionId === this.#session.id).length ?? 0;
  }

  /** Ends the call of a request, and reports whether it had one. */
  #stop(request: Request): boolean {
    this.#calls.get(request)?.cancel();
    return this.#calls.delete(request);
  }

  #settled(request: Request): void {
    if (isAcquire(request)) return this.#leaveLine(request);
    const cancelled = "request" in request.body ? this.#withdrawn.get(request.body.request as RequestId) : undefined;
    if (!cancelled) return;
    this.#withdrawn.delete(cancelled.body.request);
    this.#leaveLine(cancelled);
  }

  #leaveLine(request: Acquire): void {
    const line = this.#lines.get(request.body.lock);
    line?.remove(request);
    if (line?.empty) this.#lines.delete(request.body.lock);
  }

  /** Learns the members, which frames would announce. A single node needs no other address. */
  async #followMembers(): Promise<void> {
    for (;;) {
      const { members = [] } = await this.#service.callOnce("ClusterStatus", {}, this.closed).catch(() => ({ members: [] }));
      if (members.length > 1) this.#service.servers.setMembers(members.map(({ clientAddress = "" }) => clientAddress));
      await sleep(membersIntervalMs, this.closed, { ref: false });
    }
  }
}

function isAcquire(request: Request): request is Acquire {
  return request.method === "Acquire";
}
