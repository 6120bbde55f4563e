import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { Endpoint } from "../rpc/http.js";
import type { RequestOf, ResponseOf } from "../rpc/messages.js";
import { Semaphore } from "../rpc/semaphore.js";
import type { Service } from "../rpc/service.js";
import { sleep } from "../timers.js";

const maxConnections = 256;
const watchIntervalMs = 750;
const firstResendMs = 4000;
const maxResendMs = 60_000;
/** A wait that lasted this long had reached the queue, so the failures before it no longer count. */
const establishedWaitMs = 1000;

/**
 * Sends acquires that wait, each on a connection of its own. A request stays queued when its
 * connection ends, so any wait can be interrupted and sent again without losing its place.
 */
export class UnaryWaits {
  readonly #service: Service;
  readonly #closed: Cancellation;
  readonly #connections = new Semaphore(maxConnections);
  /** The server of each open wait, oldest first, by the cancellation that interrupts it. */
  readonly #open = new Map<Cancellation, Endpoint>();
  #watching = false;
  #term: string | undefined;

  constructor(service: Service, closed: Cancellation) {
    this.#service = service;
    this.#closed = closed;
  }

  async wait(request: RequestOf<"Acquire">, cancellation: Cancellation, onFailure: (error: CallError) => void): Promise<ResponseOf<"Acquire">> {
    const maxMs = Math.min(this.#service.timing.ttlMs, maxResendMs);
    // The request is sent again at growing intervals, in case its connection is dead.
    for (let timeoutMs = Math.min(firstResendMs, maxMs); ; timeoutMs = Math.min(2 * timeoutMs, maxMs)) {
      const send = (): Promise<ResponseOf<"Acquire"> | undefined> =>
        this.#connections.run(cancellation, () => this.#attempt(request, timeoutMs, cancellation));
      const response = await this.#service.retry(send, { cancellation, patienceMs: this.#service.timing.ttlMs, onFailure });
      if (response) return response;
    }
  }

  /** Has the waits at one server, or all of them, sent again. */
  interrupt(endpoint?: Endpoint): void {
    for (const [interruption, own] of this.#open) {
      if (endpoint === undefined || endpoint === own) interruption.cancel();
    }
  }

  /** Returns nothing if the request should simply be sent again. */
  async #attempt(request: RequestOf<"Acquire">, timeoutMs: number, cancellation: Cancellation): Promise<ResponseOf<"Acquire"> | undefined> {
    const { servers, http } = this.#service;
    const endpoint = await servers.find(cancellation);
    const interruption = new Cancellation();
    const unfollow = interruption.follow(cancellation);
    const start = monotonicMs();
    this.#open.set(interruption, endpoint);
    if (!this.#watching) this.#watch().catch(() => {});
    try {
      return await http.call("Acquire", request, servers.attempt(endpoint, timeoutMs, interruption));
    } catch (error) {
      cancellation.throwIfCancelled();
      if (interruption.cancelled || failedAs(error, "timeout")) return undefined;
      servers.failed(endpoint, error);
      if (error instanceof CallError && error.retryable && monotonicMs() - start >= establishedWaitMs) return undefined;
      throw error;
    } finally {
      this.#open.delete(interruption);
      unfollow();
    }
  }

  async #watch(): Promise<void> {
    this.#watching = true;
    do {
      await sleep(watchIntervalMs, this.#closed, { ref: false });
      // Waits beyond the limit on connections take turns with the oldest ones.
      for (const interruption of [...this.#open.keys()].slice(0, this.#connections.waiting)) interruption.cancel();
      await Promise.all(Array.from(new Set(this.#open.values()), (endpoint) => this.#probe(endpoint)));
    } while (this.#open.size > 0);
    this.#watching = false;
  }

  /** A frozen or replaced leader would hide a grant for as long as the wait lasts. */
  async #probe(endpoint: Endpoint): Promise<void> {
    const { servers } = this.#service;
    try {
      const { term } = await servers.status(endpoint, this.#closed);
      if (this.#term !== undefined && Number(term) > Number(this.#term)) this.interrupt();
      this.#term = term;
    } catch (error) {
      servers.failed(endpoint, error);
      this.interrupt(endpoint);
    }
  }
}
