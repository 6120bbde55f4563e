import type { Cancellation } from "../cancellation.js";
import { leaseClockMs, monotonicMs } from "../clock.js";
import { RotatingCredentials } from "../config/credentials.js";
import type { NetworkSettings, Timing } from "../config/settings.js";
import { backoffMs, sleep } from "../timers.js";
import { warn } from "../warning.js";
import { CallError, givenUp } from "./call-error.js";
import { HttpClient } from "./http.js";
import type { Method, RequestOf, ResponseOf } from "./messages.js";
import { Semaphore } from "./semaphore.js";
import { Servers } from "./servers.js";
import { AdaptiveTimeout } from "./timeout.js";

const openPatienceMs = 5000;
/** The most connections for calls that do not wait. */
const maxConcurrentCalls = 64;
/** How many of the latest failures the final error names. */
const reportedFailures = 3;
const reads = new Set<Method>(["GetLock", "ClusterStatus", "ListJobs", "WhoAmI"]);

interface RetryOptions {
  readonly cancellation: Cancellation;
  /** How long the call may keep failing. */
  readonly patienceMs: number;
  /** Gives up at once if every address is misconfigured. */
  readonly failFast?: boolean;
  readonly onFailure?: (error: CallError) => void;
}

/** The servers as one service: resends each unary call, unchanged, until one of them answers. */
export class Service {
  readonly http: HttpClient;
  readonly servers: Servers;
  readonly #timeout: AdaptiveTimeout;
  /** Quick reads must not shorten the timeout of calls that wait for a slow disk. */
  readonly #readTimeout: AdaptiveTimeout;
  readonly #calls = new Semaphore(maxConcurrentCalls);
  readonly #refusal: string | undefined;

  constructor(
    { addresses, credentials, serviceDomain, refusal }: NetworkSettings,
    readonly timing: Timing,
  ) {
    this.http = new HttpClient(new RotatingCredentials(credentials, warn), timing);
    this.servers = new Servers(this.http, timing, { configured: addresses, pinnedDomain: serviceDomain });
    this.#timeout = new AdaptiveTimeout(timing);
    this.#readTimeout = new AdaptiveTimeout(timing);
    this.#refusal = refusal;
  }

  /** Makes a call that the service answers at once. Without a session, it gives up as soon as opening one would. */
  call<M extends Method>(method: M, request: RequestOf<M>, cancellation: Cancellation, { inSession = true } = {}): Promise<ResponseOf<M>> {
    const send = (): Promise<ResponseOf<M>> => this.#calls.run(cancellation, () => this.callOnce(method, request, cancellation));
    return this.retry(send, { cancellation, patienceMs: inSession ? this.timing.ttlMs : openPatienceMs, failFast: !inSession });
  }

  /** Opens a session, and returns when the answered attempt was sent. */
  open(request: RequestOf<"OpenSession">, cancellation: Cancellation): Promise<{ id: string; sentAt: number }> {
    this.servers.recheck();
    const send = async (): Promise<{ id: string; sentAt: number }> => {
      await this.servers.find(cancellation);
      const sentAt = leaseClockMs();
      const { sessionId } = await this.callOnce("OpenSession", request, cancellation);
      return { id: sessionId, sentAt };
    };
    return this.retry(send, { cancellation, patienceMs: openPatienceMs, failFast: true });
  }

  /** Makes one attempt of a call, and leaves the server if it fails. */
  async callOnce<M extends Method>(method: M, request: RequestOf<M>, cancellation: Cancellation): Promise<ResponseOf<M>> {
    const endpoint = await this.servers.find(cancellation);
    const timeout = reads.has(method) ? this.#readTimeout : this.#timeout;
    try {
      const response = await timeout.apply((timeoutMs) => this.http.call(method, request, this.servers.attempt(endpoint, timeoutMs, cancellation)));
      this.servers.served();
      return response;
    } catch (error) {
      this.servers.failed(endpoint, error);
      throw error;
    }
  }

  /** Repeats `send` while it fails in a way that a retry may fix. */
  async retry<T>(send: () => Promise<T>, { cancellation, patienceMs, failFast, onFailure }: RetryOptions): Promise<T> {
    if (this.#refusal !== undefined) throw new CallError("invalid", this.#refusal);
    let recent: CallError[] = [];
    let failingMs = 0;
    for (let failures = 1; ; failures++) {
      const start = monotonicMs();
      const timeoutMs = this.#timeout.ms;
      try {
        return await send();
      } catch (error) {
        if (!(error instanceof CallError && error.retryable)) throw error;
        onFailure?.(error);
        recent = [...recent, error].slice(-reportedFailures);
      }
      // A slow server gets its chance with the longer timeout. A much longer attempt was held up in this process.
      if (this.#timeout.ms <= timeoutMs) failingMs += Math.min(monotonicMs() - start, 2 * timeoutMs);
      const hopeless = failFast && recent.every((error) => error.misconfigured);
      if (failures >= this.servers.configured.length && hopeless) throw givenUp(recent);
      if (failures > 1 && failingMs >= patienceMs) throw givenUp(recent);
      const pauseMs = backoffMs(failures, this.timing.maxBackoffMs);
      await sleep(pauseMs, cancellation, { ref: false });
      failingMs += pauseMs;
    }
  }
}
