package holdfast;

import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** The service has confirmed that the lock is held, and it was not granted within the wait. */
public class BusyException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  private final String lock;
  private final @Nullable Holder holder;
  private final @Nullable Run run;

  /** Creates the error. The holder is null if it is not known. */
  public BusyException(String message, String lock, @Nullable Holder holder) {
    this(message, lock, holder, null);
  }

  /** Creates the error, with the latest run of the caller's key if there is one. */
  public BusyException(String message, String lock, @Nullable Holder holder, @Nullable Run run) {
    this("busy", message, lock, holder, run);
  }

  BusyException(
      String kind, String message, String lock, @Nullable Holder holder, @Nullable Run run) {
    super(kind, message, null);
    this.lock = lock;
    this.holder = holder;
    this.run = run;
  }

  /** Returns the lock's name. */
  public String lock() {
    return lock;
  }

  /** Returns one of the lock's holders, if the service has named one. */
  public Optional<Holder> holder() {
    return Optional.ofNullable(holder);
  }

  /** Returns the latest run of a run-once call's key, if it has one. */
  public Optional<Run> run() {
    return Optional.ofNullable(run);
  }
}
