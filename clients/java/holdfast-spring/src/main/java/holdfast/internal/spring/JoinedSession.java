package holdfast.internal.spring;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.internal.CurrentGrants.Binding;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A connection whose work no fenced transaction can contain. It stays joined to its tokens until it
 * returns to its pool or their job ends, and until then a successor ends it.
 */
final class JoinedSession {
  private final Map<Binding, Membership> memberships = new ConcurrentHashMap<>();
  private final Connection connection;
  private final Dialect dialect;
  private boolean inSqlTransaction;
  private boolean discarded;
  private boolean lockedTables;

  private record Membership(JdbcCall leave, Runnable atEndOfJob) {}

  /** Takes the driver's own connection, which outlasts the pool's wrapper. */
  JoinedSession(Connection connection, Dialect dialect) {
    this.connection = connection;
    this.dialect = dialect;
  }

  /** Joins outside a transaction, and returns whether that was possible. */
  boolean join(Binding binding) throws SQLException {
    if (covers(binding.grant())) {
      return true;
    }
    // The job's next run would end a healthy task that the job has not waited for.
    if (binding.role() == Grants.INHERITED) {
      return false;
    }
    withAutoCommit(
        () -> {
          dialect.join(connection, binding.grant()).ifPresent(leave -> remember(binding, leave));
          return null;
        });
    return covers(binding.grant());
  }

  boolean covers(Grant grant) {
    return grants().contains(grant);
  }

  List<Grant> grants() {
    return memberships.keySet().stream().map(Binding::grant).toList();
  }

  /** Returns whether the job has sent BEGIN in autocommit mode, and not yet COMMIT. */
  boolean isInSqlTransaction() {
    return inSqlTransaction;
  }

  /** Returns whether MySQL refuses access to the gate's tables. Leaving would unlock the job's. */
  boolean hasLockedTables() {
    return lockedTables;
  }

  void noteSuccess(StatementKind kind) {
    lockedTables =
        switch (kind) {
          case LOCK_TABLES -> true;
          case UNLOCK_TABLES, BEGIN -> false;
          default -> lockedTables;
        };
  }

  /** Returns whether the job has yet to send COMMIT or UNLOCK TABLES. */
  boolean isUnfinished() {
    return !discarded && (inSqlTransaction || lockedTables);
  }

  void noteTransactionState() {
    try {
      inSqlTransaction =
          !connection.isClosed()
              && connection.getAutoCommit()
              && dialect.isInTransaction(connection);
    } catch (SQLException e) {
      inSqlTransaction = false; // the connection is lost, as its next use will report
    }
  }

  /** Leaves all tokens, and returns false if it had to close the connection instead. */
  boolean leaveAll() {
    try {
      if (!memberships.isEmpty() && !connection.getAutoCommit()) {
        connection.rollback(); // as its pool is about to
      }
    } catch (SQLException e) {
      discard(e);
    }
    memberships.keySet().forEach(this::leave);
    return !discarded;
  }

  private void remember(Binding binding, JdbcCall leave) {
    Runnable atEndOfJob =
        () -> {
          try {
            if (!isUnfinished() && !dialect.isInTransaction(connection)) {
              leave(binding);
            }
          } catch (SQLException e) {
            discard(e);
          }
        };
    memberships.put(binding, new Membership(leave, atEndOfJob));
    binding.cleanups().add(atEndOfJob);
  }

  private void leave(Binding binding) {
    Membership membership = memberships.remove(binding);
    if (membership == null) {
      return;
    }
    binding.cleanups().remove(membership.atEndOfJob());
    try {
      withAutoCommit(membership.leave());
    } catch (SQLException e) {
      discard(e);
    }
  }

  private void withAutoCommit(JdbcCall call) throws SQLException {
    boolean autoCommit = connection.getAutoCommit();
    connection.setAutoCommit(true);
    try {
      call.run();
    } finally {
      if (!connection.isClosed()) {
        connection.setAutoCommit(autoCommit);
      }
    }
  }

  /** Other work must not get a connection that a successor may end. */
  void discard(Exception cause) {
    discarded = true;
    try {
      connection.abort(Runnable::run);
    } catch (SQLException e) {
      cause.addSuppressed(e);
    }
    System.getLogger("holdfast").log(DEBUG, "closed a joined connection", cause);
  }
}
