package holdfast;

import org.jspecify.annotations.Nullable;

/** No server or gate could be used in time. */
public final class UnavailableException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  /** Creates the error without a cause. */
  public UnavailableException(String message) {
    this(message, null);
  }

  /** Creates the error with its cause. */
  public UnavailableException(String message, @Nullable Throwable cause) {
    super("unavailable", message, cause);
  }
}
