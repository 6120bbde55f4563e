package holdfast;

import org.jspecify.annotations.Nullable;

/** This client already holds the lock. Grants are not reentrant. */
public final class HeldByYouException extends BusyException {
  private static final long serialVersionUID = 1L;

  /** Creates the error. The holder is null if it is not known. */
  public HeldByYouException(String message, String lock, @Nullable Holder holder) {
    super("held-by-you", message, lock, holder, null);
  }
}
