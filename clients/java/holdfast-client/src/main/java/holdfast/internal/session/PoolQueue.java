package holdfast.internal.session;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.PoolActivity;
import holdfast.internal.PoolWait;
import holdfast.internal.config.Settings;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * One call's waits for pooled connections.
 *
 * <p>When the holder must release its locks, a timer does that while the thread stays in the pool's
 * queue. Starting again at the back would never get through a queue that is longer than an attempt.
 * The connection that arrives is then a spare for the next attempt, if the lock is free at once.
 */
final class PoolQueue {
  private static final long TICK = 500 * Clock.MILLISECOND;

  private final Sessions sessions;
  private final Wait wait;

  private record Spare(PoolActivity pool, Connection connection) {}

  private @Nullable Spare spare;

  /** Takes the place of a spare, if the pool has failed after the locks were released. */
  private @Nullable Exception lateFailure;

  private volatile long lastWait;
  private volatile boolean advised;

  PoolQueue(Sessions sessions, Wait wait) {
    this.sessions = sessions;
    this.wait = wait;
  }

  boolean hasSpare() {
    return spare != null || lateFailure != null;
  }

  /** Returns the spare to its pool. A thread that waits for a lock must not keep a connection. */
  void dropSpare() {
    Spare unused = spare;
    spare = null;
    lateFailure = null;
    try {
      if (unused != null) {
        unused.connection().close();
      }
    } catch (SQLException e) {
      System.getLogger("holdfast").log(DEBUG, "could not close a connection", e);
    }
  }

  /** Returns a connection while the locks are still held, or else throws. */
  Connection borrow(
      GateAttempt attempt, List<Hold> holds, PoolActivity pool, PoolWait.Source source, long end)
      throws SQLException {
    Spare kept = spare;
    if (kept != null && kept.pool() == pool) {
      spare = null;
      return kept.connection();
    }
    // After the deadline, a release could only lead to attempts without end.
    boolean mayRelease = attempt.began < attempt.retry.deadline(Obstacle.POOL_FULL, attempt.began);
    Watch watch = new Watch(holds, pool, end, mayRelease);
    Connection connection;
    try {
      connection = PoolWait.borrow(source, PoolWait.DEFAULT_LIMIT, watch::check);
    } catch (SQLException e) {
      throw explain(e, attempt, watch.waited());
    }
    if (!attempt.hasReleasedLocks()) {
      return connection;
    }
    dropSpare();
    spare = new Spare(pool, connection);
    lastWait = watch.waited();
    attempt.answeredLate = true;
    throw new PoolWait.Expired(lastWait, null);
  }

  /**
   * Like {@link #borrow}, for a gate that lets the work start if the pool fails. The work needs its
   * locks back for that, so a late failure is repeated in the next attempt.
   */
  Connection borrowWithoutLimit(
      GateAttempt attempt, List<Hold> holds, PoolActivity pool, PoolWait.Source source)
      throws SQLException {
    Exception kept = lateFailure;
    if (kept != null) {
      lateFailure = null;
      throw new SQLException(kept.getMessage(), kept);
    }
    try {
      return borrow(attempt, holds, pool, source, Clock.FOREVER);
    } catch (SQLException | RuntimeException e) {
      if (attempt.hasReleasedLocks() && !(e instanceof PoolWait.Expired)) {
        lateFailure = e;
        attempt.answeredLate = true;
      }
      throw e;
    }
  }

  private static SQLException explain(SQLException error, GateAttempt attempt, long waited) {
    // A timeout of 30 s is HikariCP's default, and no limit that the user has chosen.
    if (error instanceof PoolWait.Expired || waited >= GateRetry.POOL_WAIT) {
      attempt.blockedBy(Obstacle.POOL_FULL);
    }
    boolean isPoolsTimeout =
        !(error instanceof PoolWait.Expired)
            && waited >= PoolWait.DEFAULT_LIMIT
            && (error instanceof SQLTransientConnectionException || error.getSQLState() == null);
    return isPoolsTimeout
        ? new SQLTransientConnectionException(PoolWait.advice(waited), "08001", error)
        : error;
  }

  /** Looks after the locks of one wait, on the timer's thread. */
  private final class Watch {
    private final long began = Clock.now();
    private final List<Hold> holds;
    private final PoolActivity pool;
    private final long end;
    private final boolean mayRelease;
    private boolean released;

    Watch(List<Hold> holds, PoolActivity pool, long end, boolean mayRelease) {
      this.holds = holds;
      this.pool = pool;
      this.end = end;
      this.mayRelease = mayRelease;
    }

    long waited() {
      return Clock.now() - began;
    }

    /** Returns the time until the next check, or 0 to end the wait. */
    long check() {
      long now = Clock.now();
      if (now >= end || sessions.isClosing() || !wait.waitsForPool() || hasLostLock()) {
        return 0;
      }
      if (!advised && pool.advice.isDue()) {
        String lock = Checks.quote(holds.get(0).want.name());
        sessions.warn("still arming the gate of lock " + lock + ": " + PoolWait.advice(waited()));
      }
      advised = true;
      long ttl = sessions.settings.ttl();
      long lease = ttl - Settings.margin(ttl) - TICK;
      if (mayRelease
          && !released
          && !GateRetry.keepsLockForPool(waited(), now - pool.servedAt(), lastWait, lease)) {
        released = true;
        Acquisition.startReleases(holds);
      }
      return Math.min(TICK, end - now);
    }

    private boolean hasLostLock() {
      return !released && holds.stream().anyMatch(hold -> hold.loss() != null);
    }
  }
}
