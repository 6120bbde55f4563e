import { monotonicMs } from "../../clock.js";
import { within } from "../../timers.js";

/** How long an operation runs before the gate asks whether it is waiting for the database. */
const stallMs = 500;
/** An answer that takes longer than this was queued behind a statement that waited for a row. */
const promptMs = 100;
/** How long operations may delay the others in all. Extensions that await something would add up to Prisma's timeout. */
const maxDelayMs = 500;

/**
 * Lets Prisma's operations wait for each other. An operation may in turn wait for a later one, in
 * a client extension. All waiting then ends, and the operations overlap as they do without the gate.
 */
export class Turns {
  readonly #ping: () => PromiseLike<unknown>;
  readonly #waiters = new Set<() => void>();
  #pinging: Promise<unknown> | undefined;
  #overlap = false;
  #delayMs = 0;
  #lastEndMs = 0;

  /** @param ping - Sends a statement, which is answered only after those that are running. */
  constructor(ping: () => PromiseLike<unknown>) {
    this.#ping = ping;
  }

  /** Waits for the end of earlier operations. */
  async wait(earlier: Promise<unknown> | undefined): Promise<void> {
    if (this.#overlap) return;
    const { promise: woken, resolve: wake } = Promise.withResolvers<void>();
    this.#waiters.add(wake);
    await Promise.race([earlier, woken]);
    this.#waiters.delete(wake);
  }

  /** Ends all waiting if the operation stays unfinished although its connection answers, or the queue is slow. It never rejects. */
  async watch(operation: Promise<unknown>): Promise<void> {
    const ended = operation.then(() => true, () => true);
    const beganMs = monotonicMs();
    let answered = false;
    let waitedForRow = false;
    while (!(await within(stallMs, ended)) && !this.#overlap) {
      if (this.#waiters.size === 0) continue;
      if (answered) return this.#allowOverlap();
      const askedMs = monotonicMs();
      await this.#pingOnce();
      answered = true;
      waitedForRow = monotonicMs() - askedMs > promptMs;
    }
    // After a wait for a row, a deadlock is likelier than usual, so that is no reason to overlap.
    if (!waitedForRow) this.#countDelay(beganMs);
  }

  #countDelay(beganMs: number): void {
    const endMs = monotonicMs();
    if (this.#waiters.size > 0) this.#delayMs += endMs - Math.max(beganMs, this.#lastEndMs);
    this.#lastEndMs = endMs;
    if (this.#delayMs > maxDelayMs) this.#allowOverlap();
  }

  #allowOverlap(): void {
    this.#overlap = true;
    for (const wake of this.#waiters) wake();
  }

  /** Operations that run together share one statement. */
  async #pingOnce(): Promise<void> {
    this.#pinging ??= Promise.resolve().then(this.#ping).catch(() => {});
    await this.#pinging;
    this.#pinging = undefined;
  }
}
