import { InvalidError } from "./errors.js";
import { HeldLock, type ReleaseOptions, noteSignalUse, releaseAll, signalOf } from "./grant.js";
import type { Holding } from "./session/holding.js";
import { quote } from "./validate.js";

/** Several locks that are held and released together. It iterates in the order of acquisition. */
export class LockSet implements Iterable<HeldLock>, AsyncDisposable {
  readonly #holdings: readonly Holding[];
  readonly #members: ReadonlyMap<string, HeldLock>;
  #signal: AbortSignal | undefined;

  constructor(holdings: readonly Holding[]) {
    this.#holdings = holdings;
    this.#members = new Map(holdings.map((holding) => [holding.terms.lock, new HeldLock(holding)]));
  }

  /**
   * Returns a member, which cannot be released by itself.
   *
   * @throws `InvalidError` if the set has no such lock.
   */
  get(name: string): HeldLock {
    const member = this.#members.get(name);
    if (!member) throw new InvalidError(`lock ${quote(name)} is not in the set`, { lock: name });
    return member;
  }

  /** Aborts with a `LockLostError` when any member is lost, and on release. The other members stay held until then. */
  get signal(): AbortSignal {
    noteSignalUse(this.#holdings[0]!);
    this.remainingMs();
    return (this.#signal ??= signalOf(this.#holdings));
  }

  /** Throws a `LockLostError` unless all members are still held. */
  check(): void {
    for (const holding of this.#holdings) holding.check();
  }

  /** Returns how long the lease lasts without another renewal, or 0 if any member is no longer held. */
  remainingMs(): number {
    return Math.min(...this.#holdings.map((holding) => holding.remainingMs()));
  }

  /**
   * Releases all members.
   *
   * @throws `LockLostError` from the first call, if a member was lost before.
   */
  release(options: ReleaseOptions = {}): Promise<void> {
    return releaseAll(this.#holdings, options);
  }

  [Symbol.iterator](): Iterator<HeldLock> {
    return this.#members.values();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
