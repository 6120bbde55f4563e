import { Cancellation } from "../cancellation.js";
import { type Instant, monotonicMs, now } from "../clock.js";
import { RotatingCredentials } from "../config/credentials.js";
import type { Settings, Timing } from "../config/settings.js";
import { backoffMs, sleep } from "../timers.js";
import { CallError, failedAs } from "./call-error.js";
import type { Method, RequestOf, ResponseOf } from "./messages.js";
import { Semaphore } from "./semaphore.js";
import { type Attempt, Transport } from "./transport.js";

const openPatienceMs = 5000;
/** The most connections for calls that do not wait. */
const maxConcurrentCalls = 64;
/** A wait that lasted this long had reached the queue, so its end is not a sign of an outage. */
const establishedWaitMs = 1000;
/** How late a timer may be without the event loop counting as blocked. */
const timerSlackMs = 250;

/** How a call is retried. */
export interface CallOptions {
  readonly cancellation: Cancellation;
  /** Lets the process exit before the call is answered. */
  readonly background?: boolean;
}

interface RetryOptions extends CallOptions {
  /** How long the call may keep failing. Every address is tried in any case. */
  readonly patienceMs: number;
  /** How long one attempt should take at most. */
  readonly timeoutMs: number;
  /** Gives up at once if every address is misconfigured. */
  readonly failFast?: boolean;
  /** An attempt that outlasts `timeoutMs` was waiting in the queue, so the failures before it no longer count. */
  readonly waits?: boolean;
}

/** The servers as one service: resends each call, unchanged, until one of them answers. */
export class Service {
  readonly transport: Transport;
  readonly #timing: Timing;
  readonly #calls = new Semaphore(maxConcurrentCalls);
  /** The server of each pending wait, by the cancellation that interrupts it. */
  readonly #waits = new Map<Cancellation, number>();
  #server = 0;

  constructor({ addresses, credentials, timing }: Settings) {
    const warn = (message: string): void => process.emitWarning(message, "HoldfastWarning");
    this.transport = new Transport(addresses, new RotatingCredentials(credentials, warn));
    this.#timing = timing;
  }

  /** The index of the server that gets the next call. */
  get server(): number {
    return this.#server;
  }

  /** Makes a call that the service answers at once. */
  call<M extends Method>(method: M, request: RequestOf<M>, options: CallOptions): Promise<ResponseOf<M>> {
    const { cancellation, background = false } = options;
    const { intervalMs: timeoutMs, ttlMs: patienceMs } = this.#timing;
    const send = (): Promise<ResponseOf<M>> => this.#send(method, request, { timeoutMs, cancellation, background });
    return this.#retry(() => this.#calls.run(cancellation, send), { cancellation, patienceMs, background, timeoutMs });
  }

  /** Opens a session, and returns when the answered attempt was sent. */
  open(request: RequestOf<"OpenSession">, cancellation: Cancellation): Promise<{ id: string; sentAt: Instant }> {
    // Silent addresses must leave time for the others.
    const shareMs = Math.max(openPatienceMs / this.transport.addresses.length, 1000);
    const timeoutMs = Math.min(this.#timing.intervalMs, shareMs);
    const send = async (): Promise<{ id: string; sentAt: Instant }> => {
      const sentAt = now();
      const { sessionId } = await this.#send("OpenSession", request, { timeoutMs, cancellation });
      return { id: sessionId, sentAt };
    };
    return this.#retry(send, { cancellation, patienceMs: openPatienceMs, timeoutMs, failFast: true });
  }

  /**
   * Sends an acquire that waits. It is resent once per TTL and when the keepalives
   * change server, because a frozen leader would otherwise hide the grant.
   */
  wait(request: RequestOf<"Acquire">, cancellation: Cancellation): Promise<ResponseOf<"Acquire">> {
    const send = async (): Promise<ResponseOf<"Acquire">> => {
      for (;;) {
        const interruption = new Cancellation();
        const unfollow = interruption.follow(cancellation);
        const server = this.#server;
        this.#waits.set(interruption, server);
        try {
          return await this.transport.send("Acquire", request, { server, timeoutMs: this.#timing.ttlMs, cancellation: interruption });
        } catch (error) {
          cancellation.throwIfCancelled();
          if (interruption.cancelled || failedAs(error, "timeout")) continue;
          this.#leave(server, error);
          throw error;
        } finally {
          this.#waits.delete(interruption);
          unfollow();
        }
      }
    };
    return this.#retry(send, { cancellation, patienceMs: this.#timing.ttlMs, timeoutMs: establishedWaitMs, waits: true });
  }

  /** Moves calls and waits to the server that answered a keepalive. */
  followKeepalive(server: number, afterFailure: boolean): void {
    this.#server = server;
    for (const [interruption, waitServer] of this.#waits) {
      if (afterFailure || waitServer !== server) interruption.cancel();
    }
  }

  async #send<M extends Method>(method: M, request: RequestOf<M>, attempt: Omit<Attempt, "server">): Promise<ResponseOf<M>> {
    const server = this.#server;
    try {
      return await this.transport.send(method, request, { ...attempt, server });
    } catch (error) {
      this.#leave(server, error);
      throw error;
    }
  }

  /** Continues at the next address if `error` calls for a retry, unless another call has moved on already. */
  #leave(server: number, error: unknown): void {
    if (error instanceof CallError && error.retryable && this.#server === server) {
      this.#server = (server + 1) % this.transport.addresses.length;
    }
  }

  async #retry<T>(send: () => Promise<T>, options: RetryOptions): Promise<T> {
    const servers = this.transport.addresses.length;
    let recent: CallError[] = [];
    let failingMs = 0;
    for (let failures = 1; ; failures++) {
      const start = monotonicMs();
      try {
        return await send();
      } catch (error) {
        if (!(error instanceof CallError && error.retryable)) throw error;
        recent = [...recent, error].slice(-servers);
      }
      const attemptMs = monotonicMs() - start;
      if (options.waits && attemptMs >= options.timeoutMs) {
        failures = failingMs = 0;
        continue;
      }
      // An attempt that overran its timeout was held up in this process, and says nothing about the service.
      if (attemptMs < options.timeoutMs + timerSlackMs) failingMs += attemptMs;
      const hopeless = options.failFast && recent.every((error) => error.misconfigured);
      if (failures >= servers && (hopeless || failingMs >= options.patienceMs)) throw summarize(recent);
      const pauseMs = backoffMs(failures, this.#timing.maxBackoffMs);
      await sleep(pauseMs, options.cancellation, { ref: !options.background });
      failingMs += pauseMs;
    }
  }
}

function summarize(errors: CallError[]): CallError {
  const causes = [...new Set(errors.map((error) => error.message))].join("; ");
  if (errors.every((error) => error.kind === "certificate-rejected")) return new CallError("denied", causes);
  return new CallError("unavailable", `the Holdfast service is unavailable: ${causes}`);
}
