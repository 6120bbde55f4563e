package holdfast.internal;

import holdfast.InvalidException;

/**
 * The cause of an error about a gate that is outdated, or is one of two. Work may run unfenced in a
 * database without a gate, but never in one whose gate other holders rely on.
 */
public final class UnsafeGate extends Exception {
  private static final long serialVersionUID = 1L;

  private UnsafeGate(String reason) {
    super(reason);
  }

  /** Returns the error for the user. */
  public static InvalidException refusal(String reason) {
    return new InvalidException(reason, new UnsafeGate(reason));
  }

  /** Returns whether an error comes from {@link #refusal}. */
  public static boolean isCauseOf(Throwable error) {
    return error.getCause() instanceof UnsafeGate;
  }
}
