package holdfast.internal.spring;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.internal.Clock;
import holdfast.internal.CurrentGrants.Binding;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * A driver's connection that has joined tokens. It stays joined in its pool, because a job may
 * borrow it for each statement. It leaves when other work borrows it, or when the job ends.
 */
final class JoinedConnection {
  private static final int TICKS_UNTIL_IDLE = 2;
  private static final int TICKS_UNTIL_FORGOTTEN = 10;

  final FencedSource source;
  private final Connection driver;
  private final Dialect dialect;
  private final Map<Grant, Membership> memberships = new ConcurrentHashMap<>();

  // This object's monitor keeps a borrower waiting while the connection leaves.
  private @Nullable Object borrower;
  private Thread thread = Thread.currentThread();
  private final AtomicInteger idleTicks = new AtomicInteger();
  private volatile boolean running;
  private volatile long leftInPoolAt = Long.MIN_VALUE;

  private record Membership(Binding binding, String location, JdbcCall leave) {}

  JoinedConnection(Connection driver, FencedSource source, Dialect dialect, Object borrower) {
    this.driver = driver;
    this.source = source;
    this.dialect = dialect;
    this.borrower = borrower;
  }

  static @Nullable Object withAutoCommit(Connection driver, JdbcCall call) throws SQLException {
    boolean autoCommit = driver.getAutoCommit();
    driver.setAutoCommit(true);
    try {
      return call.run();
    } finally {
      if (!driver.isClosed()) {
        driver.setAutoCommit(autoCommit);
      }
    }
  }

  List<Grant> grants() {
    return List.copyOf(memberships.keySet());
  }

  boolean covers(Grant grant, String location) {
    Membership membership = memberships.get(grant);
    return membership != null && membership.location().equals(location);
  }

  /** Joins outside a transaction, after leaving the same token in another database. */
  void join(Binding binding, String location) throws SQLException {
    Grant grant = binding.grant();
    synchronized (this) {
      setRunning(true);
    }
    keepOnly(other -> !other.grant().equals(grant));
    withAutoCommit(
        driver,
        () ->
            memberships.put(grant, new Membership(binding, location, dialect.join(driver, grant))));
    JoinedConnections.add(driver, this);
    binding.onClose(JoinedConnections.AT_END_OF_JOB);
  }

  /** Records who has borrowed the connection, after any leaving that is under way. */
  synchronized void claim(Object next) {
    borrower = next;
    thread = Thread.currentThread();
    idleTicks.set(0);
  }

  /** Returns whether it has left a token in its pool since a time of the client's clock. */
  boolean hasLeftSince(long time) {
    return leftInPoolAt >= time;
  }

  /** Notes the start or the end of a statement. */
  void setRunning(boolean running) {
    idleTicks.set(0);
    this.running = running;
  }

  /** Leaves the other tokens, and returns false if an open transaction prevents that. */
  synchronized boolean keepOnly(Predicate<Binding> wanted) {
    try {
      for (Membership each : List.copyOf(memberships.values())) {
        if (wanted.test(each.binding())) {
          continue;
        }
        if (dialect.isInTransaction(driver)) {
          return false;
        }
        withAutoCommit(driver, each.leave());
        memberships.remove(each.binding().grant());
        if (borrower == null) {
          leftInPoolAt = Clock.now();
        }
      }
    } catch (SQLException e) {
      abort(e); // other work must not get a connection that a successor may end
    }
    return true;
  }

  /**
   * Like {@link #keepOnly}, for a connection that nobody is using. It closes if it cannot leave.
   */
  void keepOnlyOrClose(Predicate<Binding> wanted) {
    if (!keepOnly(wanted)) {
      source.leavesOnReturn = true; // this must not cost a connection each time
      abort(new SQLException("a transaction keeps the connection from leaving its token"));
    }
  }

  /** Leaves all tokens, unless that would end a transaction or release MySQL's table locks. */
  void leaveIfHarmless() {
    try {
      if (memberships.isEmpty() || dialect.isInTransaction(driver)) {
        return;
      }
      boolean hasLockedTables =
          dialect instanceof MySqlDialect
              && Boolean.TRUE.equals(
                  withAutoCommit(driver, () -> MySqlDialect.hasLockedTables(driver)));
      if (!hasLockedTables) {
        keepOnly(binding -> false);
      }
    } catch (SQLException e) {
      abort(e);
    } finally {
      if (borrower == null) {
        leftInPoolAt = Clock.now();
      }
    }
  }

  /** Ends a borrowing, unless the next one has begun. */
  @SuppressWarnings("ReferenceEquality")
  synchronized void release(Object returning) {
    if (borrower != returning) {
      return;
    }
    borrower = null;
    if (memberships.isEmpty() || isClosed()) {
      JoinedConnections.remove(driver, this);
    } else {
      keepOnlyOrClose(Binding::isFencing);
    }
  }

  /** Leaves the tokens of ended jobs, unless another thread is using the connection. */
  void leaveEndedJobs() {
    if (memberships.values().stream().allMatch(each -> each.binding().isFencing())) {
      return; // one job's end must not wait for another job's database
    }
    synchronized (this) {
      if (borrower == null) {
        keepOnlyOrClose(Binding::isFencing);
      } else if (thread.equals(Thread.currentThread())) {
        keepOnly(Binding::isFencing);
      }
    }
  }

  /** Keeps a hung job from blocking a successor whose database user may not end this session. */
  void tick() {
    if (running || idleTicks.incrementAndGet() < TICKS_UNTIL_IDLE) {
      return;
    }
    // Asking the service takes time, so it happens outside the lock.
    List<Grant> replaced =
        isClosed()
            ? List.of()
            : grants().stream()
                .filter(grant -> Grants.mayBlockSuccessor(grant, source.fencing.policy))
                .toList();
    synchronized (this) {
      int ticks = idleTicks.get();
      if (memberships.isEmpty() || isClosed()) {
        // A wrapper may be about to lend it, and that borrower needs the record.
        if (ticks >= TICKS_UNTIL_FORGOTTEN) {
          JoinedConnections.remove(driver, this);
        }
      } else if (ticks >= TICKS_UNTIL_IDLE
          && replaced.stream().anyMatch(memberships::containsKey)) {
        close(new SQLException("the lock may have a newer holder"));
      } else if (ticks == TICKS_UNTIL_IDLE && borrower == null && dialect instanceof MySqlDialect) {
        leaveIfHarmless(); // MySQL does not show the rights of other users
      }
    }
  }

  boolean isClosed() {
    try {
      return driver.isClosed();
    } catch (SQLException e) {
      return true;
    }
  }

  /** The next borrower must not get a transaction that a refused job has begun with BEGIN. */
  void abortTransaction(Exception cause) {
    try {
      if (dialect.isInTransaction(driver)) {
        abort(cause);
      }
    } catch (SQLException e) {
      abort(e);
    }
  }

  void abort(Exception cause) {
    memberships.clear();
    close(cause);
  }

  private void close(Exception cause) {
    idleTicks.set(0);
    try {
      driver.abort(Runnable::run);
    } catch (SQLException e) {
      cause.addSuppressed(e);
    }
    System.getLogger("holdfast").log(DEBUG, "closed a joined connection", cause);
  }
}
