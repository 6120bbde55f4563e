package holdfast;

import java.time.Duration;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** A once-per period or a lock-delay closes the lock, or its once-for key has run. */
public final class ClosedException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  private final String lock;
  private final Duration opensIn;
  private final @Nullable Run run;

  /** Creates the error. */
  public ClosedException(String message, String lock, Duration opensIn) {
    this(message, lock, opensIn, null);
  }

  /** Creates the error, with the run that has used the key if there is one. */
  public ClosedException(String message, String lock, Duration opensIn, @Nullable Run run) {
    super("closed", message, null);
    this.run = run;
    this.lock = lock;
    this.opensIn = opensIn;
  }

  /** Returns the lock's name. */
  public String lock() {
    return lock;
  }

  /** Returns the earlier run, if the key was refused because of one. */
  public Optional<Run> run() {
    return Optional.ofNullable(run);
  }

  /** Returns the rest of the period or the lock-delay. */
  public Duration opensIn() {
    return opensIn;
  }
}
