package holdfast;

import org.jspecify.annotations.Nullable;

/** The credentials are not accepted, or lack the right. */
public final class DeniedException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  /** Creates the error without a cause. */
  public DeniedException(String message) {
    this(message, null);
  }

  /** Creates the error with its cause. */
  public DeniedException(String message, @Nullable Throwable cause) {
    super("denied", message, cause);
  }
}
