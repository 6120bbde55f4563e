import { Cancellation } from "./cancellation.js";
import { type ClientOptions, resolveSettings } from "./config/settings.js";
import { BusyError, ClosedError, InvalidError, LockLostError } from "./errors.js";
import { Grant, HeldLock } from "./grant.js";
import { LockSet } from "./lock-set.js";
import { type LockEntry, type LockOptions, type LockSetOptions, type Plan, type RunOnceOptions } from "./options.js";
import { planLock, planOnce, planSet } from "./options.js";
import { Acquirer, WaitBudget } from "./session/acquirer.js";
import type { Holding } from "./session/holding.js";
import { Sessions } from "./session/sessions.js";
import { checkFunction } from "./validate.js";

/** Work that runs while `held` is held. */
type Work<Held, Result> = (held: Held) => Result | PromiseLike<Result>;

/**
 * A client of the Holdfast lock service. Create one per process or thread, and share it.
 *
 * @example
 * ```ts
 * const client = new Client();
 * await client.withLock("invoices", { waitMs: 30_000, arm: [gate] }, async (grant) => {
 *   await gate.transaction(grant, (tx) => tx.query("UPDATE invoice SET paid = true"));
 * });
 * ```
 */
export class Client implements AsyncDisposable {
  readonly #sessions: Sessions;
  readonly #acquirer: Acquirer;
  readonly #closed = new Cancellation();
  #closing: Promise<void> | undefined;

  /**
   * Checks the settings and reads the credential files. It connects on first use.
   *
   * @throws `InvalidError` if an option, variable or file is wrong.
   */
  constructor(options: ClientOptions = {}) {
    const settings = resolveSettings(options);
    this.#sessions = new Sessions(settings);
    this.#acquirer = new Acquirer(this.#sessions, settings);
  }

  /**
   * Runs `work` with the lock held, and releases the lock after it has settled. Locks are
   * not reentrant: a nested request for the same lock waits.
   *
   * @throws `LockLostError` if the lock was lost meanwhile. Its `cause` is any error of `work`.
   */
  withLock<T>(name: string, work: Work<Grant, T>): Promise<T>;
  withLock<T>(name: string, options: LockOptions, work: Work<Grant, T>): Promise<T>;
  async withLock<T>(name: string, ...args: [Work<Grant, T>] | [LockOptions, Work<Grant, T>]): Promise<T> {
    const [options, work] = optionsAndWork(args);
    return run(await this.#acquireOne(planLock(name, options)), work);
  }

  /** Acquires a lock. The caller must release the grant, or declare it with `await using`. */
  async acquire(name: string, options: Omit<LockOptions, "retryFailed" | "onceFor"> = {}): Promise<Grant> {
    const plan = planLock(name, options);
    if (plan.wants[0]?.terms.retryFailed) {
      throw new InvalidError("acquire cannot use retryFailed, because disposal does not see whether the work failed: use withLock or runOnce");
    }
    if (plan.wants[0]?.terms.onceFor) {
      throw new InvalidError("acquire cannot use onceFor, because disposal does not see whether the work failed: use withLock");
    }
    return this.#acquireOne(plan);
  }

  /** Runs `work` at most once per period among all clients. Resolves to false if it is running or has run. */
  async runOnce(name: string, options: RunOnceOptions, work: Work<Grant, unknown>): Promise<boolean> {
    const plan = planOnce(name, options);
    checkFunction("the callback", work);
    let grant;
    try {
      grant = await this.#acquireOne(plan);
    } catch (error) {
      if ((error instanceof BusyError || error instanceof ClosedError) && error.lock === name) return false;
      throw error;
    }
    await run(grant, work);
    return true;
  }

  /** Like {@link withLock}, for all of several locks or none. Sets cannot deadlock with each other. */
  withLocks<T>(entries: Iterable<LockEntry>, work: Work<LockSet, T>): Promise<T>;
  withLocks<T>(entries: Iterable<LockEntry>, options: LockSetOptions, work: Work<LockSet, T>): Promise<T>;
  async withLocks<T>(entries: Iterable<LockEntry>, ...args: [Work<LockSet, T>] | [LockSetOptions, Work<LockSet, T>]): Promise<T> {
    const [options, work] = optionsAndWork(args);
    return run(await this.acquireAll(entries, options), work);
  }

  /** Like {@link acquire}, for all of several locks or none. */
  async acquireAll(entries: Iterable<LockEntry>, options: LockSetOptions = {}): Promise<LockSet> {
    return new LockSet(await this.#execute(planSet(entries, options)));
  }

  /** Ends the session, which frees its locks and rejects its waits. Call it after the work has stopped. */
  close(): Promise<void> {
    this.#closed.cancel(new InvalidError("the client is closed"));
    return (this.#closing ??= this.#sessions.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #acquireOne(plan: Plan): Promise<Grant> {
    const [holding] = await this.#execute(plan);
    return new Grant(holding!);
  }

  /** Acquires the locks in order and arms their gates. After any failure, it releases them all. */
  async #execute({ wants, waitMs, signal }: Plan): Promise<Holding[]> {
    const cancellation = new Cancellation();
    const cleanups = [cancellation.follow(this.#closed)];
    if (signal) cleanups.push(cancellation.follow(Cancellation.of(signal)));
    const budget = new WaitBudget(waitMs);
    const holdings: Holding[] = [];
    try {
      for (const { terms } of wants) {
        const holding = await this.#acquirer.acquire(terms, budget, cancellation);
        holdings.push(holding);
        cleanups.push(holding.ended.subscribe(() => cancellation.cancel(holding.error())));
      }
      if (wants.some(({ gates }) => gates.length > 0)) await arm(wants, holdings, cancellation);
      for (const holding of holdings) holding.check();
      cancellation.throwIfCancelled();
      return holdings;
    } catch (error) {
      cancellation.cancel(error);
      await Promise.all(holdings.map((holding) => holding.release("unused")));
      throw error;
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
  }
}

async function arm(wants: Plan["wants"], holdings: readonly Holding[], cancellation: Cancellation): Promise<void> {
  for (const [index, holding] of holdings.entries()) {
    const held = new HeldLock(holding);
    for (const gate of wants[index]?.gates ?? []) {
      cancellation.throwIfCancelled();
      await cancellation.race(Promise.resolve(gate.arm(held)));
    }
  }
}

function optionsAndWork<Options, W>(args: [W] | [Options, W]): [Options | Record<string, never>, W] {
  const [options = {}, work] = args.length === 2 ? args : [undefined, args[0]];
  checkFunction("the callback, which is the last argument,", work);
  return [options, work];
}

/** Runs the work, and then releases. A loss takes precedence over the work's result or error. */
async function run<Held extends Grant | LockSet, T>(held: Held, work: Work<Held, T>): Promise<T> {
  let result: T;
  try {
    result = await work(held);
  } catch (cause) {
    await held.release({ failed: true }).catch((loss: LockLostError) => {
      throw loss === cause ? loss : new LockLostError(loss.lock, loss.reason, { detail: loss.detail, cause });
    });
    throw cause;
  }
  await held.release();
  return result;
}
