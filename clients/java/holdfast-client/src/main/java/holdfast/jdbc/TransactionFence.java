package holdfast.jdbc;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.OutcomeUnknownException;
import holdfast.RefusedException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * The gate's part in a transaction that a framework begins and commits. Applications need this
 * class only to integrate a transaction manager other than Spring's.
 *
 * <pre>{@code
 * try (TransactionFence fence = gate.fence(connection, grant)) {
 *   work();
 *   fence.beforeCommit();
 *   connection.commit();
 *   fence.afterCommit();
 * }
 * }</pre>
 *
 * <p>Like its connection, a fence is for one thread at a time.
 */
public final class TransactionFence implements AutoCloseable {
  private static final System.Logger LOGGER = System.getLogger(PostgresGate.class.getName());

  // By transaction key. Frameworks wrap connections, so their identity would not do.
  private static final Map<String, TransactionFence> OPEN = new ConcurrentHashMap<>();

  private final PostgresGate gate;
  private final Connection connection;
  private final Connection driverConnection;
  private final String key;
  private final List<Entry> entries = new ArrayList<>();
  private final int initialEntries;
  private boolean committing;
  private boolean hasStandbys;

  TransactionFence(PostgresGate gate, Connection connection, String key, List<Grant> carried)
      throws SQLException {
    this.gate = gate;
    this.connection = connection;
    this.driverConnection = connection.unwrap(Connection.class);
    this.key = key;
    carried.forEach(grant -> entries.add(new Entry(gate, grant)));
    this.initialEntries = entries.size();
    OPEN.put(key, this);
  }

  /** Tells the transaction's fence, if it has one, about a further token. */
  static void remember(String key, PostgresGate gate, Grant grant) {
    TransactionFence fence = OPEN.get(key);
    if (fence != null) {
      Entry entry = new Entry(gate, grant);
      fence.laterEntries().remove(entry);
      fence.entries.add(entry);
    }
  }

  /**
   * Throws unless a commit would now commit the fenced transaction. After an error that the work
   * has caught, JDBC's {@code commit} would roll back and return normally.
   *
   * @throws HoldfastException with the cause; the caller must then roll back
   */
  public void beforeCommit() {
    try {
      hasStandbys = gate.sql().verify(connection, key);
      // A rollback to a savepoint may have removed these tokens.
      for (Entry entry : List.copyOf(laterEntries())) {
        entry.gate().carry(connection, entry.grant());
      }
      connection.clearWarnings();
    } catch (SQLException e) {
      if (SqlErrors.has(e, SqlErrors.OTHER_TRANSACTION)) {
        throw new InvalidException(
            "the fenced transaction was ended early: the work must not send COMMIT or ROLLBACK", e);
      }
      throw explain(e).orElseGet(() -> aborted(SqlErrors.summary(e), e));
    }
    entries.forEach(entry -> entry.grant().check());
    committing = true;
  }

  /**
   * Throws unless a successful commit has reached the synchronous standbys. PostgreSQL reports
   * success, with a warning, if its wait for them is cancelled.
   *
   * @throws OutcomeUnknownException if a failover could still lose the commit
   */
  public void afterCommit() {
    try {
      if (hasStandbys && !reachedStandbys()) {
        throw new OutcomeUnknownException(
            "the standbys may lack the commit: the wait for them was cancelled");
      }
    } catch (SQLException e) {
      throw new OutcomeUnknownException(
          "the standbys may lack the commit: " + SqlErrors.summary(e), e);
    }
  }

  /**
   * Rolls back a transaction that has failed, and looks for a cause that concerns the gate.
   *
   * @param error the error of the work, the commit or the rollback; null if it is not known
   * @return the error to report instead, or nothing if the original one says it all
   */
  public Optional<HoldfastException> explain(@Nullable Throwable error) {
    boolean connected = rollBack();
    Optional<HoldfastException> refusal = RefusedException.find(error).map(found -> found);
    if (refusal.isPresent()) {
      return refusal;
    }
    if (error == null) {
      return connected ? findStaleToken(null) : Optional.of(connectionLost(null));
    }
    SQLException cause = SqlErrors.find(error).orElse(null);
    if (cause == null) {
      return Optional.empty();
    }
    boolean idle = SqlErrors.has(cause, SqlErrors.IDLE_TIMEOUT);
    if (!connected && (idle || SqlErrors.isUncertain(cause))) {
      return Optional.of(connectionLost(error));
    }
    if (committing && SqlErrors.isUncertain(cause)) {
      return Optional.of(outcomeUnknown(error));
    }
    if (SqlErrors.has(cause, SqlErrors.TRANSACTION_FAILED)) {
      // The driver attaches the error that made the transaction fail.
      Throwable first = Optional.ofNullable(cause.getCause()).orElse(cause);
      String detail = "the work caught an error that ended it: " + SqlErrors.summary(first);
      return findStaleToken(error).or(() -> Optional.of(aborted(detail, error)));
    }
    return SqlErrors.isConflict(cause) ? findStaleToken(error) : Optional.empty();
  }

  /** Forgets the transaction. It neither commits nor rolls back, and may be repeated. */
  @Override
  public void close() {
    OPEN.remove(key, this);
  }

  private List<Entry> laterEntries() {
    return entries.subList(initialEntries, entries.size());
  }

  private boolean reachedStandbys() throws SQLException {
    if (!connection.isClosed()) {
      return connection.getWarnings() == null;
    }
    // The framework has returned the connection to its pool, which discards warnings.
    try (BorrowedConnection borrowed = gate.borrowForStatements()) {
      return gate.sql().awaitStandbys(borrowed.connection(), entries.get(0).grant().token());
    }
  }

  /** Returns whether the connection to the server has survived. */
  private boolean rollBack() {
    try {
      if (connection.isClosed()) {
        return !driverConnection.isClosed();
      }
      // Hibernate turns autocommit on again as soon as it has ended a transaction.
      if (!connection.getAutoCommit()) {
        connection.rollback();
      }
      return true;
    } catch (SQLException e) {
      LOGGER.log(DEBUG, "could not roll back", e);
      BorrowedConnection.closeQuietly(connection); // makes room in the pool for findStaleToken
      return false;
    }
  }

  private HoldfastException connectionLost(@Nullable Throwable error) {
    boolean idle =
        SqlErrors.find(error).filter(e -> SqlErrors.has(e, SqlErrors.IDLE_TIMEOUT)).isPresent();
    if (committing && !idle) {
      return outcomeUnknown(error);
    }
    Duration limit = Collections.min(entries.stream().map(e -> e.gate().idleLimit()).toList());
    String detail =
        "its connection was closed, as PostgreSQL does when a fenced transaction is idle for "
            + limit.toMillis()
            + " ms: do slow work before the transaction, or use the gate's withIdleLimit";
    return findStaleToken(error).orElseGet(() -> aborted(detail, error));
  }

  /** Asks the database whether a newer holder exists, which other errors can hide. */
  private Optional<HoldfastException> findStaleToken(@Nullable Throwable error) {
    try {
      if (connection.isClosed()) {
        try (BorrowedConnection borrowed = gate.borrowForStatements()) {
          judgeAll(borrowed.connection());
        }
      } else {
        try {
          judgeAll(connection);
        } finally {
          rollBack();
        }
      }
    } catch (SQLException e) {
      if (SqlErrors.has(e, SqlErrors.STALE_TOKEN)) {
        Throwable cause = error == null ? e : error;
        return Optional.of(new RefusedException("stale", SqlErrors.summary(e), cause));
      }
      LOGGER.log(DEBUG, "could not check the token of a failed transaction", e);
    }
    return Optional.empty();
  }

  private void judgeAll(Connection working) throws SQLException {
    for (Entry entry : entries) {
      entry.gate().sql().judge(working, entry.grant().token());
    }
  }

  private static HoldfastException aborted(String detail, @Nullable Throwable cause) {
    return new RefusedException("aborted", "the transaction was rolled back: " + detail, cause);
  }

  private static HoldfastException outcomeUnknown(@Nullable Throwable error) {
    String detail = error == null ? "the connection was lost" : SqlErrors.summary(error);
    return new OutcomeUnknownException("the commit may have taken effect: " + detail, error);
  }

  private record Entry(PostgresGate gate, Grant grant) {}
}
