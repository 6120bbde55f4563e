package holdfast.internal.spring;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.internal.CurrentGrants.Binding;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * A driver's connection that has joined tokens. It stays joined in its pool, because a job may
 * borrow it for each statement. It leaves when other work borrows it, or when the job ends.
 */
final class JoinedConnection {
  private static final Map<Connection, JoinedConnection> ALL = new ConcurrentHashMap<>();
  private static final Runnable AT_END_OF_JOB = JoinedConnection::tidyAll;

  private final Connection driver;
  private final Dialect dialect;
  private final Map<Grant, Membership> memberships = new ConcurrentHashMap<>();

  // Keeps a borrower waiting while the connection leaves. A monitor would pin virtual threads.
  private final ReentrantLock lock = new ReentrantLock();
  private @Nullable Object borrower;
  private Thread thread = Thread.currentThread();

  private record Membership(Binding binding, String location, JdbcCall leave) {}

  JoinedConnection(Connection driver, Dialect dialect, Object borrower) {
    this.driver = driver;
    this.dialect = dialect;
    this.borrower = borrower;
  }

  /** Records who has borrowed a connection, and returns its record if it is joined. */
  static @Nullable JoinedConnection claim(Connection driver, Object borrower) {
    JoinedConnection found = ALL.get(driver);
    if (found != null) {
      found.lock.lock();
      try {
        found.borrower = borrower;
        found.thread = Thread.currentThread();
      } finally {
        found.lock.unlock();
      }
    }
    return found;
  }

  private static void tidyAll() {
    ALL.values().forEach(each -> each.tidy(null));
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
    keepOnly(other -> !other.grant().equals(grant));
    withAutoCommit(
        driver,
        () ->
            memberships.put(grant, new Membership(binding, location, dialect.join(driver, grant))));
    ALL.put(driver, this);
    binding.onClose(AT_END_OF_JOB);
  }

  /** Leaves the other tokens unless a transaction is open, or else closes the connection. */
  void keepOnly(Predicate<Binding> wanted) {
    try {
      for (Membership each : List.copyOf(memberships.values())) {
        if (!wanted.test(each.binding()) && !dialect.isInTransaction(driver)) {
          withAutoCommit(driver, each.leave());
          memberships.remove(each.binding().grant());
        }
      }
    } catch (SQLException e) {
      abort(e); // other work must not get a connection that a successor may end
    }
    if (memberships.isEmpty()) {
      ALL.remove(driver, this);
    }
  }

  /** Ends a borrowing, if one is given, and leaves ended jobs unless another thread is using it. */
  void tidy(@Nullable Object returning) {
    lock.lock();
    try {
      borrower = borrower == returning ? null : borrower;
      if (borrower == null || (returning == null && thread.equals(Thread.currentThread()))) {
        keepOnly(Binding::isFencing);
      }
    } finally {
      lock.unlock();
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
    ALL.remove(driver, this);
    try {
      driver.abort(Runnable::run);
    } catch (SQLException e) {
      cause.addSuppressed(e);
    }
    System.getLogger("holdfast").log(DEBUG, "closed a joined connection", cause);
  }
}
