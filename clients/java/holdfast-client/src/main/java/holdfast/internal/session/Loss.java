package holdfast.internal.session;

import holdfast.LockLostException;
import holdfast.LossReason;

/**
 * Why a grant or a lease has ended.
 *
 * @param reason the reason
 * @param detail more about it, or ""
 */
record Loss(LossReason reason, String detail) {
  static final Loss RELEASED = new Loss(LossReason.RELEASED, "");
  static final Loss CLOSED = new Loss(LossReason.CLOSED, "");
  static final Loss EXPIRED = new Loss(LossReason.EXPIRED, "");
  static final Loss REVOKED = new Loss(LossReason.REVOKED, "");
  static final Loss MAX_HOLD = new Loss(LossReason.MAX_HOLD, "");
  static final Loss SESSION_ENDED = new Loss(LossReason.SESSION_ENDED, "");
  static final Loss RESTORED =
      new Loss(LossReason.SESSION_ENDED, "the service was restored from a backup");

  /** Returns the loss of a run whose release the service has not accepted. */
  static Loss unrecorded(LossReason reason) {
    return new Loss(reason, "the outcome of the run may not be recorded");
  }

  boolean isRelease() {
    return reason == LossReason.RELEASED;
  }

  /** Returns a new exception, so that threads share no stack trace. */
  LockLostException toException(String lock) {
    return new LockLostException(lock, reason, detail);
  }
}
