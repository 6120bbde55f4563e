import type { Cancellation } from "../cancellation.js";
import { Queue } from "../queue.js";
import { backoffMs, sleep } from "../timers.js";
import type { Request } from "../transport.js";

/** How many of a session's waits for one lock have a place in the service's queue. */
const maxOpenWaits = 32;
const maxPollIntervalMs = 1000;

export type Acquire = Request<"Acquire">;

/** What a {@link UnaryLine} needs from its channel. */
export interface LineOwner {
  readonly closed: Cancellation;
  start(request: Acquire): void;
  /** Returns how many requests of this session are in the lock's queue. */
  countQueued(lock: string): Promise<number>;
}

/**
 * Keeps the acquires of one lock in order. Separate connections would reorder them, so each is sent
 * only after the one before was answered or was seen in the lock's queue.
 */
export class UnaryLine {
  readonly #lock: string;
  readonly #owner: LineOwner;
  readonly #heldWaits = new Queue<Acquire>();
  /** These go first, because they must not wait for the lock to be free. */
  readonly #heldTries = new Queue<Acquire>();
  /** The waits that were sent, and that the service may have in its queue. */
  readonly #open = new Set<Acquire>();
  /** The requests that were sent, and are not known to have arrived. */
  readonly #unconfirmed = new Set<Acquire>();
  #polling = false;

  constructor(lock: string, owner: LineOwner) {
    this.#lock = lock;
    this.#owner = owner;
  }

  get empty(): boolean {
    return this.#heldWaits.size + this.#heldTries.size + this.#open.size + this.#unconfirmed.size === 0;
  }

  add(request: Acquire): void {
    (request.body.waitForever ? this.#heldWaits : this.#heldTries).add(request);
    this.#advance();
  }

  isHeldBack(request: Acquire): boolean {
    return this.#heldWaits.has(request) || this.#heldTries.has(request);
  }

  /** Looks for a wait in the lock's queue again. */
  reconfirm(request: Acquire): void {
    if (!this.#open.has(request)) return;
    this.#unconfirmed.add(request);
    this.#advance();
  }

  /** Removes a request that was not sent, or that the service no longer has in its queue. */
  remove(request: Acquire): void {
    for (const group of [this.#heldWaits, this.#heldTries, this.#open, this.#unconfirmed]) group.delete(request);
    this.#advance();
  }

  #advance(): void {
    if (this.#owner.closed.cancelled) return;
    if (this.#unconfirmed.size === 0) {
      const next = this.#heldTries.shift() ?? (this.#open.size < maxOpenWaits ? this.#heldWaits.shift() : undefined);
      if (!next) return;
      this.#unconfirmed.add(next);
      if (next.body.waitForever) this.#open.add(next);
      this.#owner.start(next);
    }
    if (!this.#polling) this.#poll().catch(() => {});
  }

  #unconfirmedWaits(): Acquire[] {
    return [...this.#unconfirmed].filter((request) => this.#open.has(request));
  }

  /** Reads the lock while a wait is unanswered. Waits that are granted promptly cause no read. */
  async #poll(): Promise<void> {
    this.#polling = true;
    for (let polls = 0, waits; (waits = this.#unconfirmedWaits()).length > 0; ) {
      await sleep(backoffMs(polls + 1, maxPollIntervalMs), this.#owner.closed, { ref: false });
      const unanswered = waits.filter((request) => this.#unconfirmed.has(request));
      polls = unanswered.length === 0 || (await this.#confirm(unanswered)) ? 0 : polls + 1;
    }
    this.#polling = false;
  }

  async #confirm(waits: readonly Acquire[]): Promise<boolean> {
    const expected = this.#open.size;
    const confirmed = (await this.#owner.countQueued(this.#lock).catch(() => 0)) >= expected;
    if (this.#owner.closed.cancelled) return false;
    if (!confirmed) {
      // A wait may stay unconfirmed for long, as behind more waiters than a read lists.
      for (let next; (next = this.#heldTries.shift()); ) this.#owner.start(next);
      return false;
    }
    for (const request of waits) if (this.#unconfirmed.delete(request)) request.queued?.();
    this.#advance();
    return true;
  }
}
