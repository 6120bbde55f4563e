import { HoldfastError } from "../../errors.js";
import type { StatementObserver } from "../sql/handle.js";
import { isConflict, isDeadlock, isUnknownSavepoint } from "./driver-errors.js";

/**
 * Notices statements that run after MySQL has rolled their transaction back. With autocommit on, each of them commits.
 * No result proves that one has written nothing: a write can return rows, and a procedure can fail after a write.
 */
export class StrayWrites implements StatementObserver {
  conflict: Error | undefined;
  deadlock: Error | undefined;
  /** Whether a statement has run outside the transaction, as each one does after a deadlock. */
  certain = false;
  /** Whether a statement followed a conflict. It has committed if the transaction is gone, which depends on the server's settings. */
  possible = false;

  ran(): void {
    if (this.conflict) this.possible = true;
    if (this.deadlock) this.certain = true;
  }

  failed(error: unknown): void {
    if (error === this.conflict || error instanceof HoldfastError) return; // It was reported before, or not sent.
    // An ORM's rollback to a savepoint finds that missing after a deadlock.
    if (!isUnknownSavepoint(error)) this.ran();
    if (!isDeadlock(error) && !isConflict(error)) return;
    this.conflict = error as Error;
    if (isDeadlock(error)) this.deadlock ??= this.conflict;
  }
}
