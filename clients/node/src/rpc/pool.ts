import type { Agent } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import type { Timing } from "../config/settings.js";
import { startTimeout } from "../timers.js";
import { CallError, noAnswer } from "./call-error.js";
import { type AddressState, budget, decide, refillMs, repeatMs } from "./reconnect.js";

/** For this long after an answer, every call may open a connection of its own. */
const responsiveMs = 1000;

/** A request that shows whether a connection works. */
export interface Greeting {
  readonly startedAt: number;
  /** Whether it uses a kept connection. */
  readonly onKept: boolean;
  readonly cancellation: Cancellation;
  socket?: Socket;
}

/**
 * The connections to one endpoint, and the limits on new ones (rule C7 of the protocol). A connection is charged
 * to the budget when it fails or is replaced. Those that work cost nothing, because each concurrent call needs one.
 */
export class Pool<Reply> {
  readonly #send: (greeting: Greeting) => Promise<Reply>;
  readonly #all: () => readonly Pool<Reply>[];
  readonly #ttlMs: number;
  readonly #refillMs: number;
  readonly #greetings = new Set<Greeting>();
  readonly #waiters = new Set<PromiseWithResolvers<Reply>>();
  /** When the budget is full again. */
  #refilledAt = 0;
  #responsiveUntil = 0;
  #stopTimer = (): void => {};

  /**
   * @param send - Sends a greeting through `agent`.
   * @param all - Returns the client's pools.
   */
  constructor(
    readonly name: string,
    readonly agent: Agent,
    { ttlMs }: Timing,
    send: (greeting: Greeting) => Promise<Reply>,
    all: () => readonly Pool<Reply>[],
  ) {
    this.#send = send;
    this.#all = all;
    this.#ttlMs = ttlMs;
    this.#refillMs = refillMs(ttlMs);
  }

  /** Whether an idle connection has been kept. */
  get connected(): boolean {
    return this.#idle().length > 0;
  }

  /** Whether a call can be sent without a greeting before it. */
  get ready(): boolean {
    return this.connected || monotonicMs() < this.#responsiveUntil;
  }

  get busy(): boolean {
    return this.#waiters.size > 0 || Object.keys(this.agent.sockets).length > 0;
  }

  /** Returns the next result of a greeting. A slow one goes on without its callers, and leaves its connection to later calls. */
  async greet(timeoutMs: number, cancellation: Cancellation): Promise<Reply> {
    cancellation.throwIfCancelled();
    const waiter = Promise.withResolvers<Reply>();
    this.#waiters.add(waiter);
    const stopTimeout = startTimeout(timeoutMs, () => waiter.reject(noAnswer(this.name, timeoutMs)));
    try {
      this.#greetWhenDue();
      return await cancellation.race(waiter.promise);
    } finally {
      stopTimeout();
      this.#waiters.delete(waiter);
      if (this.#waiters.size === 0) this.#rest();
    }
  }

  /** Records a response. One that `served` a call adds a connection to the budget. */
  answered(served: boolean): void {
    if (served) this.#refilledAt -= this.#refillMs;
    this.#responsiveUntil = monotonicMs() + responsiveMs;
  }

  /** Takes a connection from the budget. */
  charge(): void {
    const now = monotonicMs();
    this.#refilledAt = Math.min(Math.max(this.#refilledAt, now) + this.#refillMs, now + budget * this.#refillMs);
    this.#responsiveUntil = 0;
  }

  /** Closes the idle connections, if the budget then allows a new one. */
  replace(): void {
    // The connection that is given up is charged too.
    const debtMs = this.#refilledAt - monotonicMs() + this.#refillMs;
    if (!decide({ ttlMs: this.#ttlMs, debtMs, kept: true, refused: true }).reuse) this.broke(false);
  }

  /** Records that a connection broke or fell silent, as the idle ones may have. It is free if it has `served`. */
  broke(served: boolean): void {
    if (!served) this.charge();
    this.#responsiveUntil = 0;
    this.closeIdle();
  }

  closeIdle(): void {
    for (const socket of this.#idle()) socket.destroy();
  }

  /** Closes the idle connections, and ends the greetings. */
  close(): void {
    this.closeIdle();
    for (const greeting of this.#greetings) this.#cancel(greeting);
  }

  #idle(): Socket[] {
    return Object.values(this.agent.freeSockets).flatMap((sockets = []) => sockets.filter((socket) => !socket.destroyed));
  }

  /** Returns the newest greeting if it is an unanswered TLS handshake. */
  #handshake(): Greeting | undefined {
    const newest = [...this.#greetings].at(-1);
    return newest?.socket instanceof TLSSocket && !newest.socket.connecting && !newest.onKept ? newest : undefined;
  }

  #state(): AddressState {
    const now = monotonicMs();
    const age = ({ startedAt }: Greeting): number => now - startedAt;
    const greetings = [...this.#greetings];
    const others = this.#handshake() ? this.#all().filter((pool) => pool !== this) : [];
    return {
      ttlMs: this.#ttlMs,
      debtMs: this.#refilledAt - now,
      kept: this.connected,
      attemptsMs: greetings.map(age),
      onKept: greetings.at(-1)?.onKept ?? false,
      rivalsMs: others.flatMap((pool) => pool.#handshake() ?? []).map(age),
    };
  }

  #greetWhenDue(): void {
    const { reuse, delayMs } = decide(this.#state());
    if (delayMs === 0) void this.#greet(reuse);
    this.#stopTimer();
    // The delay may become shorter, when a handshake with another server ends.
    this.#stopTimer = startTimeout(Math.min(delayMs || Infinity, repeatMs(this.#ttlMs)), () => this.#greetWhenDue());
  }

  async #greet(onKept: boolean): Promise<void> {
    const greeting = { startedAt: monotonicMs(), onKept, cancellation: new Cancellation() };
    this.#greetings.add(greeting);
    try {
      const reply = await this.#send(greeting);
      for (const waiter of this.#waiters) waiter.resolve(reply);
    } catch (error) {
      // The end of an earlier greeting says nothing about the latest.
      if (greeting === [...this.#greetings].at(-1)) for (const waiter of this.#waiters) waiter.reject(error);
    } finally {
      this.#greetings.delete(greeting);
    }
  }

  #rest(): void {
    this.#stopTimer();
    // An unanswered TCP connect would keep the process alive, and has cost the server nothing.
    for (const greeting of this.#greetings) if (greeting.socket?.connecting !== false) this.#cancel(greeting);
  }

  #cancel(greeting: Greeting): void {
    this.#greetings.delete(greeting);
    greeting.cancellation.cancel(new CallError("cancelled", "the connection is no longer needed"));
  }
}
