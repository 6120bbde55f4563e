package holdfast;

/** The lock is no longer held, and the work must stop. */
public final class LockLostException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  private final String lock;
  private final LossReason reason;

  /** Creates the error. The detail may be empty. */
  public LockLostException(String lock, LossReason reason, String detail) {
    super("lost", describe(lock, reason, detail), null);
    this.lock = lock;
    this.reason = reason;
  }

  /** Returns the lock's name. */
  public String lock() {
    return lock;
  }

  /** Returns why the lock is no longer held. */
  public LossReason reason() {
    return reason;
  }

  private static String describe(String lock, LossReason reason, String detail) {
    // A closed client may keep the lock until the work has stopped.
    String state = reason == LossReason.CLOSED ? "must be given up" : "is no longer held";
    String message = "lock \"" + lock + "\" " + state + ": " + reason.explanation();
    return detail.isEmpty() ? message : message + " (" + detail + ")";
  }
}
