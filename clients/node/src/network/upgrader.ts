import type { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { Endpoint, Upgraded } from "../rpc/http.js";
import type { Service } from "../rpc/service.js";
import { AdaptiveTimeout } from "../rpc/timeout.js";

/** How long a refusal, or a leader's unreachable address, is remembered. */
const memoryMs = 60_000;
/** After this many unanswered upgrades in a row at servers that answer unary calls, a proxy must be dropping them. */
const maxUnanswered = 2;
const maxRedirects = 4;
/** How long a server may hold a request for news of a leader. */
const newsHoldMs = 1000;
/** The least time between two streams through a follower. */
const forwardIntervalMs = 2000;

/** Obtains a client's connections for frames, and remembers whether they are to be had. */
export class Upgrader {
  readonly #service: Service;
  readonly #timeout: AdaptiveTimeout;
  readonly #newsTimeout: AdaptiveTimeout;
  #retryAt = 0;
  #forwardAt = 0;
  #refusals = 0;
  #unanswered = 0;
  #proven = false;
  #unreachable: { address: string; until: number } | undefined;

  constructor(service: Service) {
    this.#service = service;
    this.#timeout = new AdaptiveTimeout(service.timing);
    this.#newsTimeout = new AdaptiveTimeout(service.timing);
  }

  /** Whether an upgrade is worth a try. */
  get promising(): boolean {
    return monotonicMs() >= this.#retryAt;
  }

  /** Connects to the leader, or to a follower that forwards. An error that is not retryable means that unary calls must be used. */
  async connect(cancellation: Cancellation): Promise<Upgraded & { endpoint: Endpoint }> {
    const { servers, http } = this.#service;
    const followed = new Set<string>();
    let unreached: string | undefined;
    for (let redirects = 0; ; redirects++) {
      const endpoint = await this.#find(cancellation);
      // A member without a leader might accept the upgrade, only to refuse every frame.
      if (servers.failing && redirects === 0) await this.#awaitLeader(endpoint, "0", cancellation);
      try {
        const upgraded = await this.#timeout.apply((timeoutMs) => http.upgrade(servers.attempt(endpoint, timeoutMs, cancellation), unreached));
        // A proxy may pass the upgrade and not the frames, so the first one counts only once they have worked.
        this.#unanswered = this.#proven ? 0 : this.#unanswered + 1;
        servers.served();
        if (unreached) this.#forwardAt = monotonicMs() + forwardIntervalMs;
        return { ...upgraded, endpoint };
      } catch (error) {
        const { leaderAddress: leader, term = "0" } = failedAs(error, "unavailable") ? error.info : {};
        if (!leader || leader === unreached || redirects === maxRedirects) throw this.#failed(endpoint, error);
        // An advertised address that leads to a follower again is as good as unreachable.
        unreached = !followed.has(leader) && (await this.#follow(leader, cancellation)) ? undefined : leader;
        followed.add(leader);
        if (unreached && (servers.hasJustLost(unreached) || monotonicMs() < this.#forwardAt)) {
          // Forwarding to a dead leader would use up the connection.
          await this.#awaitLeader(endpoint, term, cancellation);
          throw error;
        }
      }
    }
  }

  /** Records that the service has answered a frame. */
  framesWork(): void {
    this.#proven = true;
    this.#refusals = this.#unanswered = 0;
  }

  /** Returns a server that has answered a unary call since the last failure. */
  async #find(cancellation: Cancellation): Promise<Endpoint> {
    const unanswered = this.#unanswered;
    this.#unanswered = 0;
    const endpoint = await this.#service.servers.find(cancellation);
    if (unanswered >= maxUnanswered) throw this.#refused(new CallError("unsupported", "the upgrade is not answered"));
    this.#unanswered = unanswered;
    return endpoint;
  }

  async #awaitLeader(endpoint: Endpoint, term: string, cancellation: Cancellation): Promise<void> {
    const { servers, http } = this.#service;
    try {
      await this.#newsTimeout.apply((timeoutMs) => http.awaitLeader(term, servers.attempt(endpoint, newsHoldMs + timeoutMs, cancellation)));
    } catch (error) {
      this.#unanswered = 0;
      servers.failed(endpoint, error);
      throw error;
    }
  }

  async #follow(address: string, cancellation: Cancellation): Promise<boolean> {
    if (this.#unreachable?.address === address && monotonicMs() < this.#unreachable.until) return false;
    if (await this.#service.servers.moveTo(address, cancellation)) return true;
    this.#unreachable = { address, until: monotonicMs() + memoryMs };
    return false;
  }

  #failed(endpoint: Endpoint, error: unknown): unknown {
    if (!(error instanceof CallError)) return error;
    if (!error.retryable) return this.#refused(error);
    this.#unanswered = failedAs(error, "unavailable", "overloaded") ? 0 : this.#unanswered + 1;
    this.#service.servers.failed(endpoint, error);
    return error;
  }

  #refused(error: CallError): CallError {
    this.#proven = false;
    this.#retryAt = monotonicMs() + memoryMs * 2 ** Math.min(this.#refusals++, 5);
    return error;
  }
}
