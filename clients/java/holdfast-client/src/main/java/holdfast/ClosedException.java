package holdfast;

import java.time.Duration;

/** A once-per period or a lock-delay closes the lock, or its once-for key has run. */
public final class ClosedException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  private final String lock;
  private final Duration opensIn;

  /** Creates the error. */
  public ClosedException(String message, String lock, Duration opensIn) {
    super("closed", message, null);
    this.lock = lock;
    this.opensIn = opensIn;
  }

  /** Returns the lock's name. */
  public String lock() {
    return lock;
  }

  /** Returns the rest of the period or the lock-delay. */
  public Duration opensIn() {
    return opensIn;
  }
}
