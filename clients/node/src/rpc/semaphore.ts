import type { Cancellation } from "../cancellation.js";

/** Limits how many tasks run at once. The others start in order of arrival. */
export class Semaphore {
  readonly #queue = new Set<() => void>();
  #free: number;

  constructor(permits: number) {
    this.#free = permits;
  }

  async run<T>(cancellation: Cancellation, task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--;
    else await this.#turn(cancellation);
    try {
      return await task();
    } finally {
      const [next] = this.#queue;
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
