package holdfast;

import org.jspecify.annotations.Nullable;

/** An argument or a setting is wrong. Repeating the call will not help. */
public final class InvalidException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  /** Creates the error without a cause. */
  public InvalidException(String message) {
    this(message, null);
  }

  /** Creates the error with its cause. */
  public InvalidException(String message, @Nullable Throwable cause) {
    super("invalid", message, cause);
  }
}
