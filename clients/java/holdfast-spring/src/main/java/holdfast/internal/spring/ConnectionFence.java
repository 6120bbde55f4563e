package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.RefusedException;
import holdfast.internal.CurrentGrants.Binding;
import holdfast.internal.SelfFencing;
import java.sql.Connection;
import java.sql.SQLException;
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

  private final Connection connection;
  private final DataSourceFencing.Source source;
  private @Nullable Dialect dialect;
  private @Nullable Boolean readOnly;
  private boolean stopped;
  private boolean inspected;
  private boolean supported;
  private final SessionFence session;

  // The state of the current transaction. The map says whether the database checks each grant.
  private final Map<Grant, Boolean> carried = new HashMap<>();
  private boolean begun;
  private boolean onlySettings;
  private boolean opaque;
  private Dialect.@Nullable Transaction transaction;
  private @Nullable HoldfastException failure;

  ConnectionFence(Connection connection, DataSourceFencing.Source source) {
    this.connection = connection;
    this.source = source;
    session = new SessionFence(connection, source);
  }

  @Override
  public void stopFencing() throws SQLException {
    stopped = carried.isEmpty();
    if (connection.isWrapperFor(SelfFencing.class)) {
      connection.unwrap(SelfFencing.class).stopFencing();
    }
  }

  @Nullable Object execute(Statement statement, String sql, JdbcCall call) throws SQLException {
    session.resume();
    if (isIdle() && !session.hasLockedTables()) {
      begun = true;
      onlySettings = false;
      return call.run();
    }
    StatementKind kind = kindOf(sql);
    try {
      if (session.hasLockedTables()) {
        return session.execute(kind, call);
      }
      JdbcCall marked =
          kind == StatementKind.WRITE || kind == StatementKind.BEGIN ? asOpaque(call) : call;
      return connection.getAutoCommit()
          ? executeAlone(statement, kind, sql, marked)
          : executeAs(kind, sql, marked);

    } catch (HoldfastException e) {
      throw source.refusal(e);

    } finally {
      if (kind == StatementKind.SESSION_SETTING) {
        readOnly = null;
      }
    }
  }

  private @Nullable Object executeAs(StatementKind kind, String sql, JdbcCall call)
      throws SQLException {
    return switch (kind) {
      case COMMIT -> {
        commit(this::sendCommit);
        yield call.run(); // only for its result
      }
      case ROLLBACK -> rollback(call);
      case IMPLICIT_COMMIT, LOCK_TABLES -> {
        commit(this::sendCommit); // which the server would do unchecked
        session.joinOrReport(armAll(kind));
        yield session.execute(kind, call);
      }
      case ENDS_TRANSACTION, LEAVES_TRANSACTION -> executeScript(kind, call);
      case ROLE_SETTING ->
          executeInTransaction(
              /* carries= */ false,
              () -> {
                transaction().saveRole();
                return call.run();
              });
      default -> {
        if (!begun && kind == StatementKind.WRITE && dialect().mayCommitUnseen(sql)) {
          session.join(armAll(kind));
        }
        // Carrying is a query, after which the isolation level is fixed.
        yield executeInTransaction(!kind.isSetting(), call);
      }
    };
  }

  /**
   * Runs statements that end the JDBC transaction. The database checks that commit as any other.
   */
  private @Nullable Object executeScript(StatementKind kind, JdbcCall call) throws SQLException {
    if (kind == StatementKind.LEAVES_TRANSACTION && !begun) {
      session.join(armAll(kind));
    }
    Object result =
        executeInTransaction(
            /* carries= */ true,
            () -> {
              for (Binding binding : notCarried()) {
                carry(binding);
              }
              if (kind == StatementKind.LEAVES_TRANSACTION) {
                reportUnlessJoined("a job's script continues after its COMMIT or ROLLBACK");
              }
              return call.run();
            });
    forgetTransaction();
    begun = dialect().isInTransaction(connection);
    return result;
  }

  /** Runs a call that is no statement, but may begin the transaction or lead to writes. */
  @Nullable Object use(JdbcCall call) throws SQLException {
    if (isIdle() || session.hasLockedTables()) {
      begun = true;
      return asOpaque(call).run();
    }
    if (!connection.getAutoCommit()) {
      return executeInTransaction(/* carries= */ true, asOpaque(call));
    }
    try {
      session.resume();
      session.joinOrWarn(armAll(StatementKind.WRITE));
    } catch (HoldfastException e) {
      throw source.refusal(e);
    }
    return call.run();
  }

  /** Runs a call, and replaces the error of a lost connection with the reason for that loss. */
  @Nullable Object explaining(JdbcCall call) throws SQLException {
    try {
      return call.run();
    } catch (SQLException e) {
      if (transaction == null || e.getCause() instanceof HoldfastException || !session.isLost(e)) {
        throw session.explain(e);
      }
      throw failure == null ? explain(e) : source.refusal(failure);
    }
  }

  @Nullable Object setReadOnly(JdbcCall call) throws SQLException {
    readOnly = null;
    return call.run();
  }

  @Nullable Object commit(JdbcCall call) throws SQLException {
    try {
      boolean unchecked = !begun || session.hasLockedTables() || isIdle();
      return unchecked || (failure == null && connection.getAutoCommit())
          ? call.run()
          : commitFenced(call, /* oneWrite= */ false);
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
    return session.close(call);
  }

  private boolean isIdle() throws SQLException {
    if (stopped || (carried.isEmpty() && failure == null && source.bindings().isEmpty())) {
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
      supported = dialect.supports(connection.getMetaData().getDatabaseProductName());
    }
    return dialect;
  }

  private StatementKind kindOf(String sql) throws SQLException {
    Dialect known = dialect();
    return supported ? known.kindOf(sql) : StatementKind.of(sql);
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

  /** Arms outside a JDBC transaction, and returns the grants that the database must check. */
  private List<Binding> armAll(StatementKind kind) throws SQLException {
    List<Binding> gated = new ArrayList<>();
    for (Binding binding : source.bindings()) {
      boolean armed = arm(binding.grant(), session.isInSqlTransaction());
      if (kind != StatementKind.QUERY) {
        source.policy().check(binding.grant(), armed);
      }
      if (armed && !isReadOnly()) {
        gated.add(binding);
      }
    }
    return gated;
  }

  /**
   * Gives a statement in autocommit mode a transaction of its own, which also works behind a pooler
   * and in guarded tables. If it cannot run in one, the connection joins the tokens.
   */
  private @Nullable Object executeAlone(
      Statement statement, StatementKind kind, String sql, JdbcCall call) throws SQLException {
    if (session.isInSqlTransaction()) {
      return session.execute(kind, call);
    }
    if (kind.isSetting() || kind == StatementKind.ROLLBACK) {
      return call.run();
    }
    List<Binding> gated = armAll(kind);
    if (gated.isEmpty() || kind == StatementKind.COMMIT) {
      return call.run();
    }
    if (dialect().needsAutoCommit(connection, kind, sql)) {
      session.joinOrReport(gated);
      return session.execute(kind, call);
    }
    if (kind == StatementKind.QUERY) {
      Optional<Object> rows = dialect().tryRead(connection, statement, call);
      if (rows.isPresent()) {
        return rows.get();
      }
    } else if (kind == StatementKind.WRITE && dialect().mayCommitUnseen(sql)) {
      session.join(gated);
    }
    return executeAndCommit(statement, kind, call);
  }

  private @Nullable Object executeAndCommit(Statement statement, StatementKind kind, JdbcCall call)
      throws SQLException {
    int fetchSize = statement.getFetchSize();
    statement.setFetchSize(0); // a cursor would not survive the commit
    forgetTransaction();
    connection.setAutoCommit(false);
    try {
      Object result = executeKeepingPartialWork(kind != StatementKind.QUERY, call);
      commitFenced(this::sendCommit, kind == StatementKind.ROW_WRITE);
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
        commitFenced(this::sendCommit, /* oneWrite= */ false);
      }
      throw e;
    }
  }

  private @Nullable Object executeInTransaction(boolean carries, JdbcCall call)
      throws SQLException {
    try {
      checkCarried();
      List<Binding> armed = new ArrayList<>();
      for (Binding binding : notCarried()) {
        if (arm(binding.grant(), begun)) {
          armed.add(binding);
        }
      }
      // Carrying begins the transaction, so it follows all arming. Others follow at the commit.
      for (Binding binding : armed) {
        if (carries && binding.role() != Grants.INHERITED && !isReadOnly()) {
          carry(binding);
        }
      }
      return call.run();
    } catch (HoldfastException e) {
      failure = e; // the application may catch it, and must not commit the rest
      throw source.refusal(e);
    } catch (SQLException e) {
      if (transaction != null) {
        transaction.noteError(e);
      }
      // A guard refuses a stale token before the commit.
      boolean stale =
          RefusedException.find(e).filter(found -> found.kind().equals("stale")).isPresent();
      throw stale || session.isLost(e) ? explain(e) : e;
    } finally {
      onlySettings = !carries && (onlySettings || !begun);
      begun = true;
    }
  }

  private @Nullable Object commitFenced(JdbcCall call, boolean oneWrite) throws SQLException {
    try {
      checkCarried();
      for (Binding binding : notCarried()) {
        boolean armed = arm(binding.grant(), /* inTransaction= */ true);
        if (armed
            ? dialect().hasWritten(connection)
            : !binding.grant().isHeld() && !connection.isReadOnly()) {
          carry(binding);
        }
      }
      Dialect.Transaction fenced = transaction;
      if (fenced == null) {
        return call.run();
      }
      if (oneWrite) {
        fenced.sealOneWrite();
      } else {
        fenced.seal();
      }
      Object result = call.run();
      fenced.confirm();
      return result;
    } catch (HoldfastException | SQLException e) {
      // Spring may not roll back after a failed commit, and restoring autocommit would commit.
      rollBackAfter(e);
      throw e instanceof SQLException sql ? explain(sql) : source.refusal((HoldfastException) e);
    }
  }

  private List<Binding> notCarried() {
    return source.bindings().stream().filter(each -> !carried.containsKey(each.grant())).toList();
  }

  private void carry(Binding binding) throws SQLException {
    Grant grant = binding.grant();
    if (Grants.isReleased(grant)) {
      if (binding.role() != Grants.INHERITED && binding.isFencing()) {
        grant.check();
      }
      return;
    }
    boolean armed = arm(grant, /* inTransaction= */ true);
    source.policy().check(grant, armed);
    if (armed && begun && !onlySettings && dialect().predates(connection, grant)) {
      source.reportUnfenced(connection, DataSourceFencing.beganEarly(grant));
      armed = false;
    }
    if (armed) {
      transaction().carry(source.policy().view(grant));
    }
    carried.put(grant, armed);
  }

  private Dialect.Transaction transaction() throws SQLException {
    if (transaction == null) {
      transaction = dialect().begin(connection, this::reportUnlessJoined);
      if (opaque) {
        transaction.noteOpaqueWork();
      }
    }
    return transaction;
  }

  private void reportUnlessJoined(String reason) {
    carried.forEach(
        (grant, armed) -> {
          if (armed && !session.covers(grant)) {
            source.reportUnfencedPart(reason);
          }
        });
  }

  private void checkCarried() {
    if (failure != null) {
      throw failure;
    }
    carried.forEach(source.policy()::check);
  }

  private SQLException explain(SQLException error) {
    failure = transaction == null ? null : transaction.explain(error).orElse(null);
    return failure == null ? error : source.refusal(failure);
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
    carried.clear();
  }
}
