package holdfast;

import org.jspecify.annotations.Nullable;

/** A write may have taken effect. Read the resource before writing again. */
public final class OutcomeUnknownException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  /** Creates the error without a cause. */
  public OutcomeUnknownException(String message) {
    this(message, null);
  }

  /** Creates the error with its cause. */
  public OutcomeUnknownException(String message, @Nullable Throwable cause) {
    super("outcome-unknown", message, cause);
  }
}
