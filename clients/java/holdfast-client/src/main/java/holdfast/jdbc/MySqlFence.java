package holdfast.jdbc;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.RefusedException;
import holdfast.internal.MySqlGateLocation;
import holdfast.internal.MySqlSession;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * A fenced transaction on MySQL or MariaDB. Carrying a token locks its mark until the transaction
 * ends, and the seal shows that it has not ended early. A block with an ID also joins its tokens,
 * which fences what it does after such an end.
 */
final class MySqlFence extends OpenFence {
  // By the driver's own connection, since frameworks wrap it in several ways.
  private static final Map<Connection, MySqlFence> OPEN = new ConcurrentHashMap<>();

  private final Connection key;
  private final String prefix; // the work may select another database
  private final Map<String, Grant> grants = new LinkedHashMap<>(); // by token
  private final @Nullable UUID blockId;
  private boolean joined;
  private boolean committing;

  private MySqlFence(MySqlGate gate, Connection connection, @Nullable UUID blockId)
      throws SQLException {
    super(gate, connection);
    this.blockId = blockId;
    key = keyOf(connection);
    prefix = MySqlGateLocation.prefix(connection);
  }

  static MySqlFence begin(
      MySqlGate gate, Connection connection, List<Grant> grants, @Nullable UUID blockId)
      throws SQLException {
    MySqlFence fence = new MySqlFence(gate, connection, blockId);
    try {
      fence.carry(grants);
      grants.forEach(Grant::check);
    } catch (RuntimeException e) {
      fence.close();
      throw e;
    }
    OPEN.put(fence.key, fence);
    return fence;
  }

  static MySqlFence of(Connection connection) throws SQLException {
    MySqlFence fence = OPEN.get(keyOf(connection));
    if (fence == null) {
      throw new InvalidException(
          "the connection is not in a fenced transaction: use the gate's transaction method");
    }
    return fence;
  }

  void add(List<Grant> further) throws SQLException {
    List<Grant> missing =
        further.stream().filter(each -> !grants.containsKey(each.token())).toList();
    // Carrying in a later transaction would satisfy the seal without the earlier tokens.
    if (!missing.isEmpty() && !MySqlSession.isStillFenced(connection)) {
      throw endedEarly(null);
    }
    carry(missing);
  }

  @Override
  void beforeCommit() {
    try {
      MySqlSession.execute(
          connection, "CALL " + prefix + (joined ? "holdfast_finish()" : "holdfast_seal()"));
      joined = false;
    } catch (SQLException e) {
      if (SqlErrors.has(e, SqlErrors.OTHER_TRANSACTION)) {
        // A refusal would promise that nothing was written.
        throw joined ? endedEarly(e) : findStaleToken(e).orElseGet(() -> endedEarly(e));
      }
      throw ownFailure(e);
    }
    grants.values().forEach(Grant::check);
    committing = true;
  }

  @Override
  Optional<HoldfastException> explain(@Nullable Throwable error) {
    SQLException cause = SqlErrors.find(error).orElse(null);
    boolean connected = rollBack() && isConnected(cause);
    if (committing) {
      // MySQL keeps no record of a transaction's outcome. Only class 40 promises a rollback.
      boolean unknown =
          !connected || (cause != null && !SqlErrors.has(cause, "40", "22", "23", "ZHF"));
      return unknown ? Optional.of(outcomeUnknown(error)) : Optional.empty();
    }
    Optional<RefusedException> refusal = RefusedException.find(error);
    if (refusal.isPresent()) {
      // A guard reports only a missing token once the transaction has ended early.
      return findStaleToken(error).or(() -> refusal);
    }
    if (error != null && cause == null) {
      return Optional.empty();
    }
    if (!connected) {
      return findStaleToken(error)
          .or(() -> Optional.of(aborted("its connection was closed", error)));
    }
    return cause == null || MySqlSession.isConflict(cause)
        ? findStaleToken(error)
        : Optional.empty();
  }

  @Override
  void close() {
    OPEN.remove(key, this);
    if (joined) {
      joined = false;
      leave();
    }
  }

  /** A successor must not end the connection once other code uses it. */
  private void leave() {
    try {
      MySqlSession.execute(connection, "CALL " + prefix + "holdfast_release(NULL)");
    } catch (SQLException e) {
      try {
        connection.abort(Runnable::run);
      } catch (SQLException suppressed) {
        e.addSuppressed(suppressed);
      }
      LOGGER.log(DEBUG, "could not leave the tokens", e);
    }
  }

  @Override
  Optional<HoldfastException> findStaleToken(@Nullable Throwable error) {
    return hasCommittedInPart() ? Optional.of(endedEarly(error)) : super.findStaleToken(error);
  }

  private boolean hasCommittedInPart() {
    try {
      return blockId != null
          && afterTransaction(
              working -> {
                for (Grant grant : grants.values()) {
                  MySqlSession.call(working, prefix + "holdfast_outcome", grant, blockId);
                }
                return false;
              });
    } catch (SQLException e) {
      return SqlErrors.has(e, SqlErrors.OTHER_TRANSACTION);
    }
  }

  @Override
  void judgeAll(Connection working) throws SQLException {
    working.setAutoCommit(false);
    try {
      for (Grant grant : grants.values()) {
        MySqlSession.call(working, prefix + "holdfast_carry", grant);
      }
    } finally {
      MySqlSession.execute(working, "ROLLBACK");
    }
  }

  private void carry(List<Grant> added) {
    added.forEach(grant -> grants.put(grant.token(), grant));
    try {
      for (Grant grant : added) {
        carry(grant);
      }
    } catch (SQLException e) {
      HoldfastException failure = ownFailure(e);
      rollBack(); // the work may catch this, and must not commit without the token
      throw failure;
    }
  }

  private void carry(Grant grant) throws SQLException {
    try {
      if (blockId == null) {
        MySqlSession.call(connection, prefix + "holdfast_carry", grant);
      } else {
        MySqlSession.call(connection, prefix + "holdfast_enter", grant, joined ? null : blockId);
        joined = true;
      }
    } catch (SQLException e) {
      if (!MySqlSession.isReadOnlyError(e)) {
        throw e;
      }
      MySqlSession.markFenced(connection); // a read-only transaction needs no token
    }
  }

  private HoldfastException ownFailure(SQLException error) {
    return MySqlErrors.setupError(error)
        .or(() -> RefusedException.find(error))
        .or(() -> explain(error))
        .orElseGet(() -> aborted(SqlErrors.summary(error), error));
  }

  private boolean isConnected(@Nullable SQLException cause) {
    try {
      if (connection.isClosed()) {
        // A framework has returned it, or the pool has evicted it. Connector/J does not tell these
        // apart, because it calls a broken connection open until the pool's own thread closes it.
        return cause == null ? !committing : !SqlErrors.isUncertain(cause);
      }
      MySqlSession.execute(connection, "ROLLBACK"); // a driver may have skipped the first one
      return true;
    } catch (SQLException e) {
      LOGGER.log(DEBUG, "could not roll back", e);
      BorrowedConnection.closeQuietly(connection);
      return false;
    }
  }

  private static HoldfastException endedEarly(@Nullable Throwable cause) {
    return new InvalidException(
        "the fenced transaction was ended early: the work must not continue after a deadlock,"
            + " or send COMMIT, ROLLBACK, TRUNCATE or DDL; what it has committed stays",
        cause);
  }

  private static Connection keyOf(Connection connection) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      return statement.unwrap(Statement.class).getConnection();
    }
  }
}
