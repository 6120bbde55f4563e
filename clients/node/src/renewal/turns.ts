import { setImmediate } from "../runtime.js";

/**
 * Starts one renewal in each turn of the event loop, the most urgent first. If hundreds of sessions began their
 * TLS handshakes together, none would finish in time, and each would try further servers.
 */
export class Turns {
  /** The earliest deadline comes last. */
  readonly #waiting: { readonly deadline: number; readonly start: () => void }[] = [];

  /** Resolves when the lease that ends at `deadline` may be renewed. */
  wait(deadline: number): Promise<void> {
    return new Promise((start) => {
      if (this.#waiting.length === 0) setImmediate(() => this.#next());
      const index = this.#waiting.findIndex((other) => other.deadline <= deadline);
      this.#waiting.splice(index < 0 ? this.#waiting.length : index, 0, { deadline, start });
    });
  }

  #next(): void {
    this.#waiting.pop()?.start();
    if (this.#waiting.length > 0) setImmediate(() => this.#next());
  }
}
