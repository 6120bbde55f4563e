import { leaseClockMs } from "../clock.js";
import type { Settings } from "../config/settings.js";
import { tokenOf } from "../gates/gate.js";
import { CallError } from "../rpc/call-error.js";
import type { Method, RequestOf, ResponseOf, Revocation, SessionRef } from "../rpc/messages.js";
import { queueMicrotask } from "../runtime.js";
import type { Link, Request, SessionListener, Transport } from "../transport.js";
import type { Claim, Ending, Owner } from "./memory-lock.js";
import type { MemoryService } from "./memory-service.js";
import { startTestTimer } from "./timers.js";

/** Connects a client to a service in memory. */
export class MemoryTransport implements Transport {
  readonly limitsGrants = false;
  readonly #service: MemoryService;
  readonly #settings: Settings;
  readonly #sessions = new Map<string, MemorySession>();

  constructor(service: MemoryService, settings: Settings) {
    this.#service = service;
    this.#settings = settings;
  }

  open(): Promise<{ ref: SessionRef; sentAt: number }> {
    return Promise.resolve({ ref: { id: this.#service.nextSessionId(), secret: "" }, sentAt: leaseClockMs() });
  }

  attach({ id }: SessionRef, listener: SessionListener): Link {
    const session = new MemorySession(this.#service, this.#settings, id, listener);
    this.#sessions.set(id, session);
    queueMicrotask(() => listener.connected());
    return session;
  }

  call<M extends Method>(method: M, request: RequestOf<M>): Promise<ResponseOf<M>> {
    const { lock = "", session, token = "" } = request as { lock?: string; session?: SessionRef; token?: string };
    const id = session?.id ?? "";
    switch (method) {
      case "GetLock":
        return Promise.resolve({ lock: this.#service.lock(lock).describe() });
      case "ConfirmRun":
        return this.#sessions.get(id)?.confirmRun(token) ? Promise.resolve({}) : Promise.reject(new CallError("not-held", "the grant has ended"));
      case "RefundPeriod":
        this.#sessions.get(id)?.refund(token);
        return Promise.resolve({});
      case "EndSession":
        this.#sessions.get(id)?.end("ended");
        this.#sessions.delete(id);
        return Promise.resolve({});
      case "WhoAmI":
      case "ListJobs":
      case "EnsureJob":
      case "ReportStartFailure":
        return Promise.resolve({}); // It has no quotas, and nobody could read a declaration.
      default:
        return Promise.reject(new CallError("unsupported", `TestService does not support ${method}: use a real server`));
    }
  }

  startWaitTimer(delayMs: number, callback: () => void): () => void {
    return startTestTimer(delayMs, callback);
  }

  /** A session that the client has not ended expires now. */
  close(): Promise<void> {
    for (const session of this.#sessions.values()) session.end("lost");
    this.#sessions.clear();
    return Promise.resolve();
  }
}

/** A grant that its session has not released. */
interface SessionGrant {
  readonly claim: Claim;
  refunded: boolean;
}

/** Both ends of one session. It applies each request at once, and answers in a microtask. */
class MemorySession implements Link, Owner {
  readonly label: string;
  readonly host: string;
  readonly ttlMs: number;
  readonly #service: MemoryService;
  readonly #listener: SessionListener;
  readonly #pending = new Set<Request>();
  /** The latest claim of each lane, and the granted ones by their numbers. */
  readonly #lanes = new Map<number, Claim>();
  readonly #grants = new Map<string, SessionGrant>();

  constructor(
    service: MemoryService,
    settings: Settings,
    readonly id: string,
    listener: SessionListener,
  ) {
    this.#service = service;
    this.#listener = listener;
    this.label = settings.label;
    this.host = settings.host;
    this.ttlMs = settings.timing.ttlMs;
  }

  send(request: Request): void {
    this.#pending.add(request);
    if (request.method === "Acquire") return this.#acquire(request as Request<"Acquire">);
    if (request.method === "Cancel") this.#cancel(request as Request<"Cancel">);
    else this.#release(request as Request<"Release">);
    this.#finish(request, () => request.answered({}));
  }

  resend(request: Request): void {
    this.#confirm(request);
  }

  withdraw(request: Request): void {
    this.#pending.delete(request);
  }

  isHeldBack(): boolean {
    return false;
  }

  /** Renews the lease whenever the client looks at it. */
  poll(): void {
    this.#report([]);
  }

  close(): void {
    this.#pending.clear();
  }

  revoked(revocation: Revocation): void {
    this.#report([revocation]);
  }

  /** Reports whether the grant is still held. */
  confirmRun(token: string): boolean {
    const claim = this.#grantsWith(token)[0]?.claim;
    return claim !== undefined && this.#service.lock(claim.terms.lock).confirm(claim);
  }

  refund(token: string): void {
    for (const grant of this.#grantsWith(token)) grant.refunded = true;
  }

  end(ending: Ending): void {
    const granted = new Set(Array.from(this.#grants.values(), ({ claim }) => claim));
    // The waits leave first, so that they are not granted what the session gives up.
    const waiting = [...this.#lanes.values()].filter((claim) => !granted.has(claim)).reverse();
    for (const claim of [...waiting, ...granted]) this.#end(claim, ending);
  }

  /** Shared grants have the same token. */
  #grantsWith(token: string): SessionGrant[] {
    const holds = [...this.#service.lock(tokenOf(token).lock).holds.values()];
    return holds.filter(({ grant }) => grant.token === token).flatMap(({ grant }) => this.#grants.get(grant.number) ?? []);
  }

  #report(revoked: Revocation[]): void {
    this.#listener.apply({ type: "renewed", sentAt: leaseClockMs(), revoked, contended: { has: (number) => this.#isContended(number) } });
  }

  #isContended(number: string): boolean {
    const claim = this.#grants.get(number)?.claim;
    return claim !== undefined && this.#service.lock(claim.terms.lock).contended;
  }

  #acquire(request: Request<"Acquire">): void {
    const claim: Claim = {
      owner: this,
      terms: request.body,
      waits: request.body.waitForever ?? false,
      granted: (grant) => {
        this.#grants.set(grant.number, { claim, refunded: false });
        this.#finish(request, () => request.answered({ grant }));
      },
      refused: (error) => this.#finish(request, () => request.failed(error)),
    };
    this.#lanes.set(request.body.request.lane, claim);
    if (this.#service.lock(claim.terms.lock).claim(claim)) this.#confirm(request);
  }

  #cancel({ body }: Request<"Cancel">): void {
    const claim = this.#lanes.get(body.request.lane);
    if (claim) this.#end(claim, "unused");
  }

  #release({ body }: Request<"Release">): void {
    const grant = this.#grants.get(body.grant);
    this.#grants.delete(body.grant);
    if (grant) this.#end(grant.claim, grant.refunded ? "unused" : body.failed ? "failed" : "succeeded");
  }

  #end(claim: Claim, ending: Ending): void {
    this.#service.lock(claim.terms.lock).end(claim, ending);
  }

  #confirm(request: Request): void {
    queueMicrotask(() => this.#pending.has(request) && request.queued?.());
  }

  #finish(request: Request, answer: () => void): void {
    queueMicrotask(() => this.#pending.delete(request) && answer());
  }
}
