import type { Cancellation } from "../cancellation.js";
import { Queue } from "../queue.js";

/** Limits how many tasks run at once. The others start in order of arrival. */
export class Semaphore {
  readonly #queue = new Queue<() => void>();
  #free: number;

  constructor(permits: number) {
    this.#free = permits;
  }

  /** How many tasks are waiting for their turn. */
  get waiting(): number {
    return this.#queue.size;
  }

  async run<T>(cancellation: Cancellation, task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--;
    else await this.#turn(cancellation);
    try {
      return await task();
    } finally {
      const next = this.#queue.first;
      if (next) next();
      else this.#free++;
    }
  }

  #turn(cancellation: Cancellation): Promise<void> {
    return new Promise((resolve, reject) => {
      const start = (): void => {
        this.#queue.delete(start);
        unsubscribe();
        resolve();
      };
      this.#queue.add(start);
      const unsubscribe = cancellation.subscribe((reason) => {
        this.#queue.delete(start);
        reject(reason);
      });
    });
  }
}
