import type { RequestId } from "../rpc/messages.js";

/** Hands out request IDs. A lane has one unsettled request at a time, and is added only if none is free. */
export class Lanes {
  /** The last number used on each lane. */
  readonly #numbers: number[] = [];
  readonly #free: number[] = [];

  /** How many requests are unsettled. */
  get inUse(): number {
    return this.#numbers.length - this.#free.length;
  }

  take(): RequestId {
    const lane = this.#free.pop() ?? this.#numbers.length;
    const n = (this.#numbers[lane] ?? 0) + 1;
    this.#numbers[lane] = n;
    return { lane, n: String(n) };
  }

  /** Frees the lane of a request that has its final answer. Cancelling it later would have no effect. */
  settle({ lane }: RequestId): void {
    this.#free.push(lane);
  }
}
