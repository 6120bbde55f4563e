import { AsyncResource } from "node:async_hooks";
import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import { Cancellation } from "./cancellation.js";
import { InvalidError, type LockLostError } from "./errors.js";
import { tokenNumberOf } from "./inspection.js";
import { queueMicrotask } from "./runtime.js";
import { type Holding, releaseHoldings } from "./session/holding.js";
import { within } from "./timers.js";
import { checkDuration, checkFlag, checkFunction, checkKeys, checkText, invalid } from "./validate.js";
import { warn } from "./warning.js";

/** The options of a release. */
export interface ReleaseOptions {
  /** Tells the service whether the work failed. A job that releases its grant inside its callback must say so. */
  failed?: boolean | undefined;
}

/**
 * Calls `listener` when the lock's signal would abort. The result unsubscribes. A gate must not use the signal itself,
 * which means that the holder waits for a loss, and costs an event and an error at every release.
 */
export let subscribeToEnd: (held: HeldLock, listener: (reason: unknown) => void) => () => void;

/** A lock that is held, alone or as a member of a set. */
export class HeldLock {
  /** The name of the lock. */
  readonly lock: string;
  /** The fencing token. Pass it unchanged to the gate of the resource. */
  readonly token: string;
  readonly #holding: Holding;
  #signal: AbortSignal | undefined;

  static {
    subscribeToEnd = (held, listener) => {
      if (!(#holding in held)) return Cancellation.of((held as HeldLock).signal).subscribe(listener); // Another copy of the library made it.
      const holding = held.#holding;
      holding.remainingMs();
      return holding.ended.subscribe(() => listener(holding.error()));
    };
  }

  constructor(holding: Holding) {
    this.#holding = holding;
    this.lock = holding.terms.lock;
    this.token = holding.token;
  }

  /** The number in the token, of up to 63 bits. Comparing numbers does not fence a write: use a gate, or `stamp` (docs/gates/document-stores.md). */
  get tokenNumber(): bigint {
    return tokenNumberOf(this.token);
  }

  /** The HTTP header that carries the token. */
  get headers(): { "Fencing-Token": string } {
    return { "Fencing-Token": this.token };
  }

  /**
   * Aborts with a `LockLostError` on loss and on release. A saved signal changes only
   * when the event loop runs, so synchronous loops must call {@link check}.
   */
  get signal(): AbortSignal {
    noteSignalUse(this.#holding);
    this.#holding.remainingMs();
    return (this.#signal ??= signalOf([this.#holding]));
  }

  /** Whether others were waiting for the lock at the last keepalive. */
  get contended(): boolean {
    return this.#holding.remainingMs() > 0 && this.#holding.session.isContended(this.#holding);
  }

  /** Throws a `LockLostError` unless the lock is still held. It makes no network call. */
  check(): void {
    this.#holding.check();
  }

  /** Returns how long the lease lasts without another renewal, or 0 if the lock is no longer held. */
  remainingMs(): number {
    return this.#holding.remainingMs();
  }

  /** Calls `callback` once, in the caller's async context, if the lock is lost before its release. The result unregisters it. */
  onLost(callback: (error: LockLostError) => void): () => void {
    checkFunction("the callback", callback);
    const holding = this.#holding;
    const context = new AsyncResource("HoldfastLoss");
    const unobserve = holding.observe(() => {
      // On its own stack, so that an exception cannot keep other grants from being notified.
      if (holding.lost) queueMicrotask(() => context.runInAsyncScope(callback, undefined, holding.error()));
    });
    holding.remainingMs();
    return unobserve;
  }

  /** Resolves to true on loss, and to false on release or after `timeoutMs`. It keeps the process alive. Closing the client is a loss at once. */
  async waitLost(timeoutMs = Infinity): Promise<boolean> {
    checkDuration("timeoutMs", timeoutMs, 0, Infinity);
    let unsubscribe = (): void => {};
    const ended = new Promise<void>((resolve) => (unsubscribe = this.#holding.observe(resolve)));
    const stopWaiting = this.#holding.awaitLoss();
    await within(timeoutMs, ended);
    stopWaiting();
    unsubscribe();
    return this.#holding.remainingMs() === 0 && this.#holding.lost;
  }

  /** Returns a signed token for a gate that requires one. `audience` is the gate's configured name. */
  async sign(audience = ""): Promise<string> {
    return (await this.#holding.call("SignToken", { audience: checkText("audience", audience) })).sequencer;
  }

  /**
   * Returns a key for a resource that deduplicates requests but cannot compare tokens.
   * Every holder of the lock, in any language, derives the same key for an operation.
   *
   * @param operation - Identifies the work, such as `charge invoice 42`, and nothing about the attempt.
   */
  idempotencyKey(operation: string): string {
    if (typeof operation !== "string" || operation === "") throw invalid("the operation", operation, "a name for the work");
    if (operation.includes(this.token)) {
      throw new InvalidError("the operation contains the fencing token: use a name that is the same for every holder");
    }
    const hex = createHash("sha256").update(`holdfast idempotency 1\n${this.lock}\n${operation}`).digest("hex");
    return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-8${hex.slice(13, 16)}-8${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
  }
}

/** One acquisition of a lock. Release it, or declare it with `await using`. */
export class Grant extends HeldLock implements AsyncDisposable {
  readonly #holding: Holding;

  constructor(holding: Holding) {
    super(holding);
    this.#holding = holding;
  }

  /** When the work was due, if `runOnceFor` was given a schedule. */
  get occurrence(): Date | undefined {
    const { schedule, onceFor } = this.#holding.terms;
    return schedule && onceFor ? new Date(onceFor) : undefined;
  }

  /**
   * Releases the lock. If the service does not confirm that in time, it resolves anyway
   * and the release continues in the background.
   *
   * @throws `LockLostError` from the first call, if the lock was lost before.
   */
  release(options: ReleaseOptions = {}): Promise<void> {
    return releaseAll([this.#holding], options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A callback that takes the signal may run until it aborts. Only a job is known to end by itself. */
export function noteSignalUse(holding: Holding): void {
  if (holding.hasCallback && !holding.isJob && !holding.terms.oncePerMs) holding.awaitLoss();
}

/** Returns a signal that aborts when the first of the holdings ends. */
export function signalOf(holdings: readonly Holding[]): AbortSignal {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  const abort = (holding: Holding): void => controller.abort((holdings.find((other) => other.lost) ?? holding).error());
  for (const holding of holdings) holding.ended.subscribe(() => controller.signal.aborted || abort(holding));
  return controller.signal;
}

/** Releases the holdings concurrently, and then throws the first loss among them. */
export async function releaseAll(holdings: readonly Holding[], options: ReleaseOptions): Promise<void> {
  checkKeys("options", options, ["failed"]);
  const outcome = checkFlag("failed", options.failed) ? "failed" : "done";
  // Such a release may come from a finally block, and only the end of the callback shows how the work went.
  const job = options.failed === undefined && holdings.find((holding) => holding.isJob && !holding.releasing);
  if (job) {
    const { lock } = job.terms;
    const message = `lock ${JSON.stringify(lock)} records the outcome of its work: remove this release, or pass failed: true or false`;
    warn(message); // Programs often ignore the errors of a release.
    throw new InvalidError(message, { lock });
  }
  const loss = await releaseHoldings(holdings, outcome);
  if (loss) throw loss;
}
