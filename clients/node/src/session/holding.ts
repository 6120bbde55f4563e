import { Cancellation } from "../cancellation.js";
import { LockLostError, type LossReason } from "../errors.js";
import type { GrantMessage, LockTerms } from "../rpc/messages.js";
import { within } from "../timers.js";
import type { Session } from "./session.js";

/** Why a grant or session ended. */
export interface Loss {
  readonly reason: LossReason;
  readonly detail?: string | undefined;
}

/** The state of one grant, from its arrival until its release. */
export class Holding {
  /** Cancelled on loss and on release. Its listeners get no reason; they call `error`. */
  readonly ended = new Cancellation();
  readonly number: string;
  readonly token: string;
  #loss: Loss | undefined;
  #error: LockLostError | undefined;
  #release: Promise<unknown> | undefined;

  constructor(
    readonly session: Session,
    readonly terms: LockTerms,
    grant: GrantMessage,
  ) {
    this.number = grant.number;
    this.token = grant.token;
  }

  /** Reads the worker's reports and the clock, and returns how long the grant is certain to last. */
  remainingMs(): number {
    const remainingMs = this.#loss ? 0 : this.session.remainingMs();
    return this.#loss ? 0 : remainingMs;
  }

  check(): void {
    if (this.remainingMs() === 0) throw this.error();
  }

  /** Whether the grant is known to have ended in another way than by its release. */
  get lost(): boolean {
    return this.#loss !== undefined && this.#loss.reason !== "released";
  }

  /** Describes the end of a grant that has ended. */
  error(): LockLostError {
    const { reason, detail } = this.#loss ?? { reason: "released" };
    return (this.#error ??= new LockLostError(this.terms.lock, reason, { detail }));
  }

  /** Records the end. The caller cancels `ended` once all state is consistent, because listeners may read it. */
  markEnded(loss: Loss): void {
    this.#loss ??= loss;
  }

  /** Records the end and notifies the listeners. */
  lose(loss: Loss): void {
    this.markEnded(loss);
    this.ended.cancel();
  }

  /**
   * Releases the grant, waiting a limited time for the confirmation. The first call
   * returns the loss that came before it, if any. It never rejects.
   */
  async release(outcome: "done" | "failed" | "unused"): Promise<LockLostError | undefined> {
    this.remainingMs();
    if (this.#release) {
      await this.#release;
      return undefined;
    }
    this.markEnded({ reason: "released" });
    const release = within(this.session.timing.releaseWaitMs, this.session.release(this, outcome));
    this.#release = release;
    this.ended.cancel();
    const result = await release;
    if (this.lost) return this.error();
    return result === "session-lost" ? new LockLostError(this.terms.lock, "session-ended") : undefined;
  }
}
