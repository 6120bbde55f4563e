package holdfast.internal.engine;

import holdfast.InvalidException;
import holdfast.LimitException;
import holdfast.LockOptions;

/** Refuses what the engine lacks, before anything is sent. */
public final class Capabilities {
  private static final int MAX_PERMITS = 1000;

  private Capabilities() {}

  /**
   * Throws unless the engine has all the options.
   *
   * @param forJob whether ShedLock asks, whose period stands for its {@code lockAtLeastFor}
   */
  public static void check(LockOptions options, boolean forJob) {
    if (options.getValue().isPresent()) {
      throw new InvalidException(needsServer("value"));
    }
    if (!options.getOncePer().isZero() && !forJob) {
      throw new InvalidException(needsServer("oncePer"));
    }
    if (!options.getLockDelay().isZero()) {
      // A job asks for a delay only after the client has refused a session for its term.
      throw forJob
          ? new LimitException("the client has too many sessions")
          : new InvalidException(needsServer("lockDelay"));
    }
    int limit = options.getLimit();
    if (limit > MAX_PERMITS) {
      throw new InvalidException(
          "limit %d is too high: PostgreSQL keeps at most %d permits of a lock"
              .formatted(limit, MAX_PERMITS));
    }
    if (options.isShared() && limit > 1) {
      throw new InvalidException("a shared lock cannot have a limit");
    }
    if (options.getOnceFor().isPresent() && (options.isShared() || limit > 1)) {
      throw new InvalidException("onceFor requires a lock with one holder");
    }
  }

  static String needsServer(String feature) {
    return feature + " needs a Holdfast server: it is not available on the PostgreSQL engine";
  }
}
