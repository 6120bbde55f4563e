package holdfast.internal.spring;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.LockLostException;
import holdfast.RefusedException;
import holdfast.internal.CurrentGrants.Binding;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** Fences the work of one borrowed connection that controls its own transactions. */
final class SessionFence {
  private static final String INTERRUPTED = "70100";
  private static final int PING_SECONDS = 10;
  private static final String REQUIREMENTS =
      "needs a direct connection, a current gate (holdfast gate sql install),"
          + " and the job's thread or Fencing.taskDecorator()";

  private final Connection connection;
  private final DataSourceFencing.Source source;
  private @Nullable JoinedSession session;
  private boolean resumed;

  SessionFence(Connection connection, DataSourceFencing.Source source) {
    this.connection = connection;
    this.source = source;
  }

  /** Continues a transaction that the previous borrower began with BEGIN. */
  void resume() throws SQLException {
    if (!resumed) {
      resumed = true;
      session = source.takeUnfinished(connection);
    }
  }

  boolean isInSqlTransaction() {
    return session != null && session.isInSqlTransaction();
  }

  boolean hasLockedTables() {
    return session != null && session.hasLockedTables();
  }

  boolean covers(Grant grant) {
    return session != null && session.covers(grant);
  }

  /** Joins armed tokens outside a transaction, and returns whether all could be joined. */
  boolean join(List<Binding> bindings) throws SQLException {
    boolean all = true;
    for (Binding binding : bindings) {
      if (Grants.isReleased(binding.grant()) && binding.role() != Grants.INHERITED) {
        binding.grant().check();
      }
      if (session == null) {
        session =
            new JoinedSession(connection.unwrap(Connection.class), source.dialect(connection));
      }
      try {
        all &= session.join(binding);
      } catch (SQLException e) {
        throw RefusedException.find(e).orElseThrow(() -> e);
      }
    }
    return all;
  }

  /** Without a join, at least a holder that is already stale stops here. */
  void joinOrReport(List<Binding> bindings) throws SQLException {
    if (!join(bindings)) {
      probe(bindings);
      source.reportUnfenced(connection, "a statement that commits by itself " + REQUIREMENTS);
    }
  }

  /**
   * Only warns even if fencing is required, because the driver's objects have other uses than
   * writing.
   */
  void joinOrWarn(List<Binding> bindings) throws SQLException {
    if (!isInSqlTransaction() && !join(bindings)) {
      probe(bindings);
      source.warn(
          "cannot fence the driver's own objects: outside a transaction, that " + REQUIREMENTS);
    }
  }

  /** Sends a statement as it is, unless a loss is known. */
  @Nullable Object execute(StatementKind kind, JdbcCall call) throws SQLException {
    if (kind == StatementKind.QUERY) {
      return call.run();
    }
    try {
      if (kind != StatementKind.ROLLBACK) {
        checkGrants();
      }
      Object result = call.run();
      if (session != null) {
        session.noteSuccess(kind);
      }
      return result;
    } finally {
      if (session != null && kind != StatementKind.ROW_WRITE) {
        session.noteTransactionState();
      }
    }
  }

  /** Returns a refusal instead of the error if a successor has ended the connection. */
  SQLException explain(SQLException error) throws SQLException {
    List<Grant> grants = session == null ? List.of() : session.grants();
    if (grants.isEmpty() || error.getCause() instanceof HoldfastException || !isLost(error)) {
      return error;
    }
    Optional<RefusedException> refusal = source.findSuccessor(grants);
    refusal.ifPresent(found -> found.addSuppressed(error));
    return refusal.map(source::refusal).orElse(error);
  }

  boolean isLost(SQLException error) throws SQLException {
    // MySQL's drivers do not yet know that a killed statement's connection is gone.
    return connection.isClosed()
        || (INTERRUPTED.equals(error.getSQLState()) && !connection.isValid(PING_SECONDS));
  }

  @Nullable Object close(JdbcCall call) throws SQLException {
    JoinedSession ending = session;
    session = null;
    if (ending == null) {
      return call.run();
    }
    ending.noteTransactionState();
    if (ending.isUnfinished() && !connection.isClosed()) {
      source.keepUnfinished(connection, ending);
    } else if (!ending.leaveAll()) {
      closeBroken();
      return null;
    }
    return call.run();
  }

  /** A pool drops a connection only after it has seen it fail. */
  private void closeBroken() {
    try (connection;
        Statement statement = connection.createStatement()) {
      statement.execute("SELECT 1");
    } catch (SQLException e) {
      System.getLogger("holdfast").log(DEBUG, "returned a closed connection to its pool", e);
    }
  }

  private void checkGrants() throws SQLException {
    boolean unfinished = session != null && session.isUnfinished();
    if (unfinished && !source.bindings().stream().allMatch(each -> covers(each.grant()))) {
      source.reportUnfenced(connection, "BEGIN or LOCK TABLES was sent without the job's token");
    }
    try {
      source.bindings().forEach(each -> source.policy().check(each.grant(), /* gated= */ true));
    } catch (LockLostException e) {
      // The connection's next borrower must not get the job's open transaction or table locks.
      if (session != null) {
        session.discard(e);
      }
      throw e;
    }
  }

  private void probe(List<Binding> bindings) throws SQLException {
    source.probe(connection, bindings.stream().map(Binding::grant).toList());
  }
}
