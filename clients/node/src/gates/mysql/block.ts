import { Cancellation } from "../../cancellation.js";
import { HoldfastError, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError, messageOf } from "../../errors.js";
import { startTimer } from "../../timers.js";
import { type Fenced, listOf, tokenOf } from "../gate.js";
import { type Failure, FencedBlock } from "../sql/block.js";
import { retryDisconnects } from "../sql/driver-errors.js";
import { inquiryMs } from "../sql/waits.js";
import type { Checkout, Connections, MySQLConnection } from "./connections.js";
import { asRefusal, isConflict, isDisconnect, signalOf } from "./driver-errors.js";
import { restrict } from "./handle.js";

/** A fenced block on MySQL or MariaDB. */
export class MySQLBlock<Connection extends MySQLConnection> extends FencedBlock<Connection> {
  readonly #connections: Connections<Connection>;
  readonly #isolation: string | undefined;
  #checkout!: Checkout<Connection>;
  #committing = false;
  /** The latest error of a statement that may have rolled the transaction back. */
  #conflict: unknown;
  /** The first error of a statement that the callback did not wait for. */
  #unseenFailure: unknown;

  constructor(connections: Connections<Connection>, fenced: Fenced | Iterable<Fenced>, isolation: string | undefined) {
    super(fenced, { isDisconnect, beginsOnOpen: true, explainSilence: () => connections.explainSilence() });
    this.#connections = connections;
    this.#isolation = isolation;
  }

  /** Throws unless the block began with these tokens. A later `holdfast_carry` would hide that the transaction had ended. */
  requireCarried(fenced: Fenced | Iterable<Fenced>): void {
    try {
      const lock = listOf(fenced).map(tokenOf).find(({ token }) => !this.initialTokens.includes(token))?.lock;
      if (lock === undefined) return;
      throw new InvalidError(`lock ${JSON.stringify(lock)} cannot join a running transaction on MySQL: pass all locks to gate.transaction`, { lock });
    } catch (error) {
      this.carryFailure ??= error;
      throw error;
    }
  }

  protected transact(body: (tx: Connection) => Promise<unknown>): Promise<void> {
    return this.#connections.use(this.abandoned, async (checkout) => {
      this.#checkout = checkout;
      await body(checkout.connection);
      this.#committing = true;
      await checkout.finish("COMMIT");
    });
  }

  protected open(): Promise<void> {
    return this.#carryAll(this.#checkout);
  }

  async #carryAll(checkout: Checkout<Connection>): Promise<void> {
    await checkout.begin(this.lock, this.#isolation);
    for (const token of this.initialTokens) await checkout.call("holdfast_carry", token);
  }

  protected handleOf(tx: Connection): Connection {
    const onFailure = (error: unknown): void => {
      if (isConflict(error)) this.#conflict = error;
      if (this.guard.sealed) this.#unseenFailure ??= error;
    };
    return restrict(tx, { guard: this.guard, broken: this.#checkout.broken, onFailure });
  }

  protected async close(): Promise<void> {
    await this.#checkout.seal(this.lock);
    // Only now have all statements of the callback ended. MySQL would commit those that succeeded.
    this.requireCommittable();
    if (this.#unseenFailure !== undefined) throw this.#aborted("a statement failed after the callback had returned", this.#unseenFailure);
  }

  protected async prepareRollback(_: Connection, error: unknown): Promise<boolean> {
    return isDisconnect(error) && !(await this.#checkout.succeeds("DO 0"));
  }

  /** The callback's own errors and ordinary SQL errors stay as they are. */
  protected async explain(_: unknown, { error, disconnected }: Failure): Promise<unknown> {
    const details = { lock: this.lock, cause: error };
    if (this.#committing && !isConflict(error)) return new OutcomeUnknownError(`the commit may or may not have happened: ${messageOf(error)}`, details);
    if (error instanceof HoldfastError) return error;
    const endedEarly = signalOf(error)?.state === "ZHF04";
    if (endedEarly && this.#conflict === undefined) {
      return new InvalidError("the transaction ended early: the callback must not begin, commit or roll back, nor run DDL or TRUNCATE", details);
    }
    if (!endedEarly && !disconnected && !isConflict(error)) return asRefusal(error, this.lock) ?? error;
    const stale = await this.#findStale(error);
    if (stale) return stale;
    if (disconnected) return new UnavailableError(`the connection to MySQL was lost (${messageOf(error)}), and the transaction was rolled back`, details);
    return endedEarly ? this.#aborted("a statement failed and the callback caught its error", this.#conflict) : error;
  }

  #aborted(reason: string, cause: unknown): RefusedError {
    return new RefusedError("aborted", `the transaction was rolled back, because ${reason}: ${messageOf(cause)}`, { lock: this.lock, cause });
  }

  /** Returns the refusal of a stale token, which another failure may be hiding. */
  async #findStale(cause: unknown): Promise<RefusedError | undefined> {
    const late = new Cancellation();
    const stopTimer = startTimer(inquiryMs, () => late.cancel());
    const probe = async (checkout: Checkout<Connection>): Promise<void> => {
      await this.#carryAll(checkout);
      await checkout.finish("ROLLBACK");
    };
    try {
      await retryDisconnects(() => this.#connections.use(late, probe), isDisconnect);
    } catch (error) {
      if (error instanceof RefusedError && error.kind === "stale") return new RefusedError("stale", error.message, { lock: error.lock, cause });
    } finally {
      stopTimer();
    }
    return undefined;
  }
}
