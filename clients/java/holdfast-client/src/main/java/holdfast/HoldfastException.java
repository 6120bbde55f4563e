package holdfast;

import org.jspecify.annotations.Nullable;

/** The base class of this library's errors. */
public class HoldfastException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  private final String kind;

  /** Creates an error of the given kind. */
  public HoldfastException(String kind, String message, @Nullable Throwable cause) {
    super(message, cause);
    this.kind = kind;
  }

  /** Returns the name that the clients in all languages use for this error, such as "busy". */
  public String kind() {
    return kind;
  }
}
