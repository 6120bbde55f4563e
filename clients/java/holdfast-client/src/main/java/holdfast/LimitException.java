package holdfast;

import org.jspecify.annotations.Nullable;

/** A quota was reached, or the lock is in use with another number of permits. */
public final class LimitException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  /** Creates the error without a cause. */
  public LimitException(String message) {
    this(message, null);
  }

  /** Creates the error with its cause. */
  public LimitException(String message, @Nullable Throwable cause) {
    super("limit", message, cause);
  }
}
