type Listener = (reason: unknown) => void;

const bySignal = new WeakMap<AbortSignal, Cancellation>();

/**
 * A one-time event that interrupts pending work. Unlike an `AbortSignal`, it costs
 * almost nothing to create and allows any number of listeners.
 */
export class Cancellation {
  #listeners: Set<Listener> | undefined;
  #cancelled = false;
  #reason: unknown;

  /** Returns the cancellation that follows `signal`. All its users share one listener. */
  static of(signal: AbortSignal): Cancellation {
    const known = bySignal.get(signal);
    if (known) return known;
    const cancellation = new Cancellation();
    bySignal.set(signal, cancellation);
    if (signal.aborted) cancellation.cancel(signal.reason);
    else signal.addEventListener("abort", () => cancellation.cancel(signal.reason), { once: true });
    return cancellation;
  }

  get cancelled(): boolean {
    return this.#cancelled;
  }

  get reason(): unknown {
    return this.#reason;
  }

  /** Calls the listeners. Later calls have no effect. */
  cancel(reason?: unknown): void {
    if (this.#cancelled) return;
    this.#cancelled = true;
    this.#reason = reason;
    for (const listener of this.#listeners ?? []) listener(reason);
    this.#listeners = undefined;
  }

  throwIfCancelled(): void {
    if (this.#cancelled) throw this.#reason;
  }

  /** Calls `listener` on cancellation, or now if that has happened. The result unsubscribes. */
  subscribe(listener: Listener): () => void {
    if (this.#cancelled) listener(this.#reason);
    else (this.#listeners ??= new Set()).add(listener);
    return () => this.#listeners?.delete(listener);
  }

  /** Cancels this when `parent` is cancelled. The result undoes that. */
  follow(parent: Cancellation): () => void {
    return parent.subscribe((reason) => this.cancel(reason));
  }

  /** Settles like `promise`, or rejects with the reason if it is cancelled first. */
  race<T>(promise: PromiseLike<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const unsubscribe = this.subscribe(reject);
      void Promise.resolve(promise).then(resolve, reject).finally(unsubscribe);
    });
  }
}
