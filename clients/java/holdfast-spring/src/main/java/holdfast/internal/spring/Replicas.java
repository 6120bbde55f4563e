package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.UnavailableException;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;

/**
 * Keeps a read-only transaction that is routed to a replica from missing earlier holders' writes.
 */
public final class Replicas {
  private static final Duration MAX_WAIT = Duration.ofSeconds(5);
  private static final long POLL_MILLIS = 10;

  private Replicas() {}

  /** Waits until the replica has replayed the arming. The work must not have begun. */
  public static void awaitArming(Connection replica, PostgresGate gate, Grant grant)
      throws SQLException {
    long start = System.nanoTime();
    while (gate.isBehind(replica, grant)) {
      if (System.nanoTime() - start > MAX_WAIT.toNanos()) {
        throw new UnavailableException(
            "the replica lacks writes from before the lock after "
                + MAX_WAIT.toSeconds()
                + " s: read from the primary, in a transaction without readOnly",
            null);
      }
      replica.rollback(); // discards the snapshot
      try {
        Thread.sleep(POLL_MILLIS);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        throw new UnavailableException("interrupted while waiting for the replica", e);
      }
    }
  }
}
