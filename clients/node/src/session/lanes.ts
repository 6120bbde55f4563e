import type { RequestId } from "../rpc/messages.js";

/** Hands out request IDs. A lane has one unsettled request at a time. */
export class Lanes {
  /** The last number used on each lane. */
  readonly #numbers: number[] = [];
  /** In descending order, so that the lowest lane is reused first. */
  readonly #free: number[] = [];

  /** Whether any request is unsettled. */
  get inUse(): boolean {
    return this.#free.length < this.#numbers.length;
  }

  take(): RequestId {
    const lane = this.#free.pop() ?? this.#numbers.length;
    const n = (this.#numbers[lane] ?? 0) + 1;
    this.#numbers[lane] = n;
    return { lane, n: String(n) };
  }

  /** Frees the lane of a request that has its final answer. Cancelling it later would have no effect. */
  settle({ lane }: RequestId): void {
    this.#free.splice(this.#free.findLastIndex((other) => other > lane) + 1, 0, lane);
  }
}
