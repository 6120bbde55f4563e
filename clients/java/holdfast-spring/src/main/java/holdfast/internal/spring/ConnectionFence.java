package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.OutcomeUnknownException;
import holdfast.internal.CurrentGrants.Binding;
import holdfast.internal.SelfFencing;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransactionRollbackException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/**
 * Adds the thread's tokens to the transactions of one connection.
 *
 * <p>It sends nothing before the application's first statement, so a lazy connection is routed as
 * it would be without it. Its refusals are {@link SQLException}s, after which frameworks clean up.
 */
final class ConnectionFence implements SelfFencing {
  private static final String INTERRUPTED = "70100";
  private static final int PING_SECONDS = 10;

  private final Connection connection;
  private final DataSourceFencing.Source source;
  private @Nullable Dialect dialect;
  private @Nullable Boolean readOnly;
  private boolean stopped;
  private boolean inspected;
  private boolean ownTransactions;

  // The state of the current transaction. The map says whether the database checks each grant.
  private final Map<Grant, Boolean> joined = new HashMap<>();
  private boolean begun;
  private boolean opaque;
  private Dialect.@Nullable Transaction transaction;
  private @Nullable HoldfastException failure;

  ConnectionFence(Connection connection, DataSourceFencing.Source source) {
    this.connection = connection;
    this.source = source;
  }

  @Override
  public void stopFencing() throws SQLException {
    stopped = joined.isEmpty();
    if (connection.isWrapperFor(SelfFencing.class)) {
      connection.unwrap(SelfFencing.class).stopFencing();
    }
  }

  @Nullable Object execute(Statement statement, String sql, boolean repeatable, JdbcCall call)
      throws SQLException {
    if (isIdle()) {
      begun = true;
      return call.run();
    }
    StatementKind kind = dialect().kindOf(sql);
    if (kind == StatementKind.IMPLICIT_COMMIT || kind == StatementKind.LOCK_TABLES) {
      return executeAfterCommit(statement, kind, call);
    }
    try {
      return executeAs(kind, statement, repeatable, call);
    } finally {
      if (kind == StatementKind.SESSION_SETTING) {
        readOnly = null;
      }
    }
  }

  private @Nullable Object executeAs(
      StatementKind kind, Statement statement, boolean repeatable, JdbcCall sent)
      throws SQLException {
    JdbcCall call =
        kind == StatementKind.WRITE || kind == StatementKind.BEGIN ? asOpaque(sent) : sent;
    if (connection.getAutoCommit()) {
      try {
        return executeAlone(statement, kind, repeatable, call);
      } catch (HoldfastException e) {
        throw refusal(e);
      }
    }
    return switch (kind) {
      case COMMIT -> {
        commit(this::sendCommit);
        yield call.run(); // only for its result
      }
      case ROLLBACK -> rollback(call);
      default -> executeInTransaction(kind != StatementKind.TRANSACTION_SETTING, call);
    };
  }

  /** Runs a call that is no statement, but may begin the transaction. */
  @Nullable Object use(JdbcCall call) throws SQLException {
    if (isIdle() || connection.getAutoCommit()) {
      begun = true;
      return asOpaque(call).run();
    }
    return executeInTransaction(/* carries= */ true, asOpaque(call));
  }

  @Nullable Object setReadOnly(JdbcCall call) throws SQLException {
    readOnly = null;
    return call.run();
  }

  @Nullable Object commit(JdbcCall call) throws SQLException {
    try {
      return !begun || isIdle() || connection.getAutoCommit() ? call.run() : commitFenced(call);
    } finally {
      forgetTransaction();
    }
  }

  @Nullable Object rollback(JdbcCall call) throws SQLException {
    forgetTransaction();
    try {
      return call.run();
    } catch (SQLException e) {
      // A successor has ended the session. This error would replace the refusal that says so.
      if (inspected && connection.isClosed()) {
        return false;
      }
      throw e;
    }
  }

  @Nullable Object setAutoCommit(boolean enabled, JdbcCall call) throws SQLException {
    if (begun && enabled != connection.getAutoCommit()) {
      if (enabled && !isIdle()) {
        commit(this::sendCommit); // which the driver would do unchecked
      }
      forgetTransaction();
    }
    return call.run();
  }

  @Nullable Object close(JdbcCall call) throws SQLException {
    forgetTransaction();
    return call.run();
  }

  private boolean isIdle() throws SQLException {
    if (stopped || (joined.isEmpty() && failure == null && source.bindings().isEmpty())) {
      return true;
    }
    if (!inspected) {
      stopped =
          connection.isWrapperFor(SelfFencing.class); // the one next to the pool does the work
      inspected = true;
    }
    return stopped;
  }

  private Dialect dialect() throws SQLException {
    if (dialect == null) {
      dialect = source.dialect(connection);
    }
    return dialect;
  }

  /** The answer is kept, because it takes a query on MySQL. */
  private boolean isReadOnly() throws SQLException {
    if (readOnly == null) {
      readOnly = source.isReadOnly(connection);
    }
    return readOnly;
  }

  private boolean arm(Grant grant, boolean inTransaction) throws SQLException {
    return source.arm(connection, isReadOnly(), grant, inTransaction);
  }

  /** Marks a call that may set a savepoint or end the transaction. */
  private JdbcCall asOpaque(JdbcCall call) {
    return () -> {
      opaque = true;
      if (transaction != null) {
        transaction.noteOpaqueWork();
      }
      return call.run();
    };
  }

  /**
   * Runs a statement such as MySQL's TRUNCATE, which commits first and has no transaction itself. A
   * fenced commit takes the place of that one, so a holder that is already stale stops here.
   */
  private @Nullable Object executeAfterCommit(
      Statement statement, StatementKind kind, JdbcCall call) throws SQLException {
    JdbcCall report =
        () -> {
          source.reportUnfenced(connection, "a job runs DDL, TRUNCATE or LOCK TABLES");
          return null;
        };
    executeAs(StatementKind.ROW_WRITE, statement, /* repeatable= */ false, report);
    if (!connection.getAutoCommit()) {
      commit(this::sendCommit);
    }
    Object result = call.run();
    stopped = kind == StatementKind.LOCK_TABLES;
    return result;
  }

  /** Gives a statement in autocommit mode a transaction of its own, if it can run in one. */
  private @Nullable Object executeAlone(
      Statement statement, StatementKind kind, boolean repeatable, JdbcCall call)
      throws SQLException {
    if (kind == StatementKind.SESSION_SETTING || kind == StatementKind.ROLLBACK) {
      return call.run();
    }
    boolean gated = false;
    for (Binding binding : source.bindings()) {
      boolean armed = arm(binding.grant(), ownTransactions);
      gated |= armed;
      if (kind != StatementKind.QUERY) {
        check(binding.grant(), armed);
      }
    }
    if (gated && kind == StatementKind.BEGIN) {
      source.reportUnfenced(
          connection, "a job sends BEGIN in autocommit mode: use a JDBC transaction");
      ownTransactions = true;
    }
    if (!gated || ownTransactions || kind == StatementKind.COMMIT || isReadOnly()) {
      return call.run();
    }
    if (kind == StatementKind.QUERY) {
      Optional<Object> rows = dialect().tryRead(connection, statement, call);
      if (rows.isPresent()) {
        return rows.get();
      }
    }
    try {
      return executeAndCommit(statement, kind != StatementKind.QUERY, call);
    } catch (SQLException e) {
      if (!repeatable || !dialect().needsAutoCommit(e)) {
        throw e;
      }
      source.reportUnfenced(connection, "a job's statement cannot run inside a transaction");
      return call.run();
    }
  }

  private @Nullable Object executeAndCommit(Statement statement, boolean carries, JdbcCall call)
      throws SQLException {
    int fetchSize = statement.getFetchSize();
    statement.setFetchSize(0); // a cursor would not survive the commit
    forgetTransaction();
    connection.setAutoCommit(false);
    try {
      Object result = executeKeepingPartialWork(carries, call);
      commitFenced(this::sendCommit);
      return result;
    } catch (Throwable t) {
      rollBackAfter(t);
      throw t;
    } finally {
      forgetTransaction();
      if (!connection.isClosed()) {
        connection.setAutoCommit(true);
        statement.setFetchSize(fetchSize);
      }
    }
  }

  private @Nullable Object executeKeepingPartialWork(boolean carries, JdbcCall call)
      throws SQLException {
    try {
      return executeInTransaction(carries, call);
    } catch (SQLException e) {
      if (failure == null
          && transaction != null
          && transaction.keepsPartialWork()
          && !connection.isClosed()) {
        commitFenced(this::sendCommit);
      }
      throw e;
    }
  }

  private @Nullable Object executeInTransaction(boolean carries, JdbcCall call)
      throws SQLException {
    try {
      checkJoined();
      List<Binding> armed = new ArrayList<>();
      for (Binding binding : notJoined()) {
        if (arm(binding.grant(), begun)) {
          armed.add(binding);
        }
      }
      // Carrying begins the transaction, so it follows all arming. Other grants join at the commit.
      for (Binding binding : armed) {
        if (carries && binding.role() != Grants.INHERITED && !isReadOnly()) {
          join(binding);
        }
      }
      return call.run();
    } catch (HoldfastException e) {
      failure = e; // the application may catch it, and must not commit the rest
      throw refusal(e);
    } catch (SQLException e) {
      if (transaction != null) {
        transaction.noteError(e);
      }
      // MySQL's drivers do not yet know that a killed statement's connection is gone.
      boolean killed = INTERRUPTED.equals(e.getSQLState()) && !connection.isValid(PING_SECONDS);
      throw killed || connection.isClosed() ? explain(e) : e;
    } finally {
      begun = true;
    }
  }

  private @Nullable Object commitFenced(JdbcCall call) throws SQLException {
    try {
      checkJoined();
      for (Binding binding : notJoined()) {
        boolean armed = arm(binding.grant(), /* inTransaction= */ true);
        if (armed
            ? dialect().hasWritten(connection)
            : !binding.grant().isHeld() && !connection.isReadOnly()) {
          join(binding);
        }
      }
      Dialect.Transaction fenced = transaction;
      if (fenced == null) {
        return call.run();
      }
      fenced.seal();
      Object result = call.run();
      fenced.confirm();
      return result;
    } catch (HoldfastException | SQLException e) {
      // Spring may not roll back after a failed commit, and restoring autocommit would commit.
      rollBackAfter(e);
      throw e instanceof SQLException sql ? explain(sql) : refusal((HoldfastException) e);
    }
  }

  private List<Binding> notJoined() {
    return source.bindings().stream().filter(each -> !joined.containsKey(each.grant())).toList();
  }

  private void join(Binding binding) throws SQLException {
    Grant grant = binding.grant();
    if (Grants.isReleased(grant)) {
      if (binding.role() != Grants.INHERITED && binding.isFencing()) {
        grant.check();
      }
      return;
    }
    boolean armed = arm(grant, /* inTransaction= */ true);
    check(grant, armed);
    if (armed && begun && dialect().predates(connection, grant)) {
      source.reportUnfenced(connection, DataSourceFencing.beganEarly(grant));
      armed = false;
    }
    if (armed) {
      if (transaction == null) {
        transaction = dialect().begin(connection, source::reportUnfencedPart);
        if (opaque) {
          transaction.noteOpaqueWork();
        }
      }
      transaction.carry(Grants.ignoringRelease(grant));
    }
    joined.put(grant, armed);
  }

  private void checkJoined() {
    if (failure != null) {
      throw failure;
    }
    joined.forEach(ConnectionFence::check);
  }

  /** In a database without a gate, a job that merely overruns commits as it does under ShedLock. */
  private static void check(Grant grant, boolean armed) {
    Optional<LockLostException> loss = Grants.loss(grant);
    if (loss.isPresent() && (armed || loss.get().reason() != LossReason.MAX_HOLD)) {
      throw loss.get();
    }
  }

  private SQLException explain(SQLException error) {
    failure = transaction == null ? null : transaction.explain(error).orElse(null);
    return failure == null ? error : refusal(failure);
  }

  private SQLException refusal(HoldfastException cause) {
    if (cause instanceof OutcomeUnknownException) {
      return new SQLException(cause.getMessage(), "08007", cause);
    }
    source.countRefusal();
    return new SQLTransactionRollbackException(cause.getMessage(), "40000", cause);
  }

  private @Nullable Object sendCommit() throws SQLException {
    connection.commit();
    return null;
  }

  private void rollBackAfter(Throwable error) {
    try {
      if (!connection.isClosed()) {
        connection.rollback();
      }
    } catch (SQLException e) {
      error.addSuppressed(e);
    }
  }

  private void forgetTransaction() {
    if (transaction != null) {
      transaction.close();
    }
    transaction = null;
    failure = null;
    begun = false;
    opaque = false;
    joined.clear();
  }
}
