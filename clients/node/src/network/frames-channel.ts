import { randomBytes } from "node:crypto";
import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { formatAddress } from "../config/addresses.js";
import type { Credentials } from "../config/credentials.js";
import { CallError, givenUp } from "../rpc/call-error.js";
import { type Endpoint, keyOf } from "../rpc/http.js";
import type { SessionRef } from "../rpc/messages.js";
import type { Service } from "../rpc/service.js";
import { AdaptiveTimeout } from "../rpc/timeout.js";
import { backoffMs, startTimer } from "../timers.js";
import type { Channel, Request } from "../transport.js";
import { FrameConnection, type FrameListener } from "./frame-connection.js";
import type { Upgrader } from "./upgrader.js";

const frameKeys = { Acquire: "acquire", Cancel: "cancel", ConfirmRun: "confirmRun", Release: "release" };
/** A request is given up only after this many failures, because a blocked event loop can stretch a few. */
const minFailures = 3;
/** After a connection that lasted this long, the next one is tried at once. */
const establishedMs = 1000;
/** A channel without requests reconnects over TLS only after one to three times this long, so that keepalives get their handshakes first. */
const idlePauseMs = 10_000;

/** What a {@link FramesChannel} tells its owner. */
export interface FramesOwner {
  /** The first connection has been made, or has failed. */
  connected(): void;
  sessionLost(): void;
  /** Frames cannot be used. The channel is closed, and these requests need another. */
  unsupported(pending: Request[]): void;
}

/** Counts the attachments of one session, across its channels. */
export class Attachment {
  readonly #instance = randomBytes(16).toString("base64");
  #number = 0;

  constructor(readonly session: SessionRef) {}

  nextFrame(): string {
    return `"attach":${JSON.stringify({ session: this.session, instance: this.#instance, number: String(++this.#number) })}`;
  }
}

/** Carries all requests of a session on one connection. After a failure it connects again, and resends them in order. */
export class FramesChannel implements Channel, FrameListener<Request> {
  readonly #service: Service;
  readonly #upgrader: Upgrader;
  readonly #attachment: Attachment;
  readonly #owner: FramesOwner;
  readonly #timeout: AdaptiveTimeout;
  readonly #closed = new Cancellation();
  /** The unsettled requests, in the order in which they were made. */
  readonly #pending = new Set<Request>();
  /** Those that have failed since the service last acknowledged them. */
  readonly #failing = new Map<Request, { since: number; failures: number }>();
  /** Those that are sent when the pause after a refusal ends. */
  readonly #deferred = new Set<Request>();
  /** Those that were denied once, and are sent again with other credentials. */
  readonly #denied = new WeakSet<Request>();
  #open: { connection: FrameConnection<Request>; endpoint: Endpoint; credentials: Credentials; since: number; served?: true } | undefined;
  /** Stops the pause before the next connection, or before the deferred requests. */
  #stopPause: (() => void) | undefined;
  #connectionFailures = 0;
  /** Whether a request should end the pause before the next connection. */
  #dormant = false;

  constructor(service: Service, upgrader: Upgrader, attachment: Attachment, owner: FramesOwner) {
    this.#service = service;
    this.#upgrader = upgrader;
    this.#attachment = attachment;
    this.#owner = owner;
    this.#timeout = new AdaptiveTimeout(service.timing);
    void this.#connect();
  }

  send(request: Request): void {
    this.#pending.add(request);
    if (this.#dormant) this.#reconnect(0);
    // An acquire must not overtake one that was refused.
    if (this.#deferred.size > 0 && request.method === "Acquire" && this.#defersLock(request)) this.#deferred.add(request);
    else this.#write(request);
  }

  resend(request: Request): void {
    if (!this.#deferred.has(request)) this.#write(request);
  }

  withdraw(request: Request): void {
    this.#settle(request);
  }

  isHeldBack(): boolean {
    return false;
  }

  /** Checks the connection, after a keepalive has failed. */
  check(): void {
    this.#open?.connection.probe();
  }

  close(): void {
    this.#closed.cancel();
    this.#disconnect();
    this.#pending.clear();
    this.#failing.clear();
  }

  queued(request: Request): void {
    this.#acknowledged(request);
    this.#failing.delete(request);
    this.#denied.delete(request);
    if (this.#pending.has(request)) request.queued?.();
  }

  answered(request: Request, response: object): void {
    this.#acknowledged(request);
    if (this.#settle(request)) request.answered(response);
  }

  refused(request: Request, error: CallError): void {
    if (!this.#open || !this.#pending.has(request)) return;
    const { connection, credentials } = this.#open;
    if (error.retryable && error.info.leaderAddress) return connection.fail(error);
    if (error.retryable) return this.#defer(request, error);
    const alternative = error.kind === "denied" && !this.#denied.has(request) && this.#service.http.credentials.alternativeTo(credentials);
    if (alternative) {
      this.#service.http.credentials.prefer(alternative);
      this.#denied.add(request);
      return this.#reconnect(0);
    }
    this.#connectionFailures = 0;
    this.#settle(request);
    request.failed(error);
  }

  heard(): void {
    this.#upgrader.framesWork();
  }

  members(addresses: string[]): void {
    this.#service.servers.setMembers(addresses);
  }

  /** A connection keeps the credentials of its upgrade, so a rotation needs a new one. */
  writing(): void {
    if (this.#service.http.credentials.current() !== this.#open?.credentials) this.#reconnect(0);
  }

  broken(error: CallError): void {
    if (error.kind === "session-lost") return this.#owner.sessionLost();
    if (!error.retryable) {
      // Unary calls give each request its own answer. After a denial, some of them still succeed.
      const pending = [...this.#pending];
      this.close();
      return this.#owner.unsupported(pending);
    }
    if (this.#open) {
      const { endpoint, served } = this.#open;
      for (const pool of this.#service.http.poolsOf(keyOf(endpoint))) pool.broke(served ?? false);
      this.#service.servers.failed(endpoint, error);
    }
    if (this.#open && monotonicMs() - this.#open.since > establishedMs) this.#connectionFailures = 0;
    const dormant = this.#pending.size === 0 && !!this.#open?.credentials.ca;
    this.#reconnect(dormant ? idlePauseMs * (1 + 2 * Math.random()) : backoffMs(this.#connectionFailures++, this.#service.timing.maxBackoffMs));
    this.#dormant = dormant;
    for (const request of [...this.#pending]) this.#countFailure(request, error);
    if (this.#connectionFailures >= minFailures) this.#owner.connected();
  }

  async #connect(): Promise<void> {
    this.#dormant = false;
    let upgraded;
    try {
      upgraded = await this.#upgrader.connect(this.#closed);
    } catch (error) {
      if (!this.#closed.cancelled) this.broken(error instanceof CallError ? error : new CallError("unsupported", String(error)));
      return;
    }
    const { socket, endpoint, credentials } = upgraded;
    if (this.#closed.cancelled) return void socket.destroy();
    const connection = new FrameConnection(socket, formatAddress(endpoint), this.#timeout, this);
    this.#open = { connection, endpoint, credentials, since: monotonicMs() };
    connection.send(this.#attachment.nextFrame());
    for (const request of this.#pending) this.#write(request);
    this.#owner.connected();
  }

  #acknowledged(request: Request): void {
    this.#connectionFailures = 0;
    if (this.#open) this.#open.served = true;
    if (this.#open && request.method === "Acquire") this.#service.http.credentials.confirm(this.#open.credentials);
  }

  #disconnect(): void {
    this.#open?.connection.close();
    this.#stopPause?.();
    this.#open = this.#stopPause = undefined;
    this.#dormant = false;
    this.#deferred.clear();
  }

  #reconnect(pauseMs: number): void {
    this.#disconnect();
    this.#pause(pauseMs, () => void this.#connect());
  }

  #pause(delayMs: number, action: () => void): void {
    const fire = (): void => {
      this.#stopPause = undefined;
      action();
    };
    this.#stopPause ??= startTimer(delayMs, fire, { ref: false });
  }

  #write(request: Request): void {
    const fields = JSON.stringify(request.body).slice(1);
    this.#open?.connection.send(`"${frameKeys[request.method]}":{"session":{"id":"${this.#attachment.session.id}"},${fields}`, request);
  }

  /** Forgets a request, and reports whether it was unsettled. */
  #settle(request: Request): boolean {
    if (this.#failing.size > 0) this.#failing.delete(request);
    if (this.#deferred.size > 0) this.#deferred.delete(request);
    return this.#pending.delete(request);
  }

  /** Sends a refused request again after a pause. The probe ends the connection if the server no longer leads. */
  #defer(request: Request, error: CallError): void {
    this.check();
    request.deferred?.(error);
    this.#deferred.add(request);
    this.#pause(backoffMs((this.#failing.get(request)?.failures ?? 0) + 1, this.#service.timing.maxBackoffMs), () => {
      for (const next of this.#pending) if (this.#deferred.delete(next)) this.#write(next);
    });
    this.#countFailure(request, error);
  }

  #defersLock({ body }: Request): boolean {
    for (const other of this.#deferred) {
      if ("lock" in body && "lock" in other.body && body.lock === other.body.lock) return true;
    }
    return false;
  }

  /** Gives up a request that has kept failing for one TTL. */
  #countFailure(request: Request, error: CallError): void {
    if (!this.#pending.has(request)) return;
    const state = this.#failing.get(request) ?? { since: monotonicMs(), failures: 0 };
    this.#failing.set(request, state);
    if (++state.failures < minFailures || monotonicMs() - state.since < this.#service.timing.ttlMs) return;
    this.#settle(request);
    request.failed(givenUp([error]));
  }
}
