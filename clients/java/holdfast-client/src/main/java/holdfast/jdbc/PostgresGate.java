package holdfast.jdbc;

import static java.util.Objects.requireNonNull;

import holdfast.DeniedException;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockSet;
import holdfast.OutcomeUnknownException;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.internal.Checks;
import java.net.SocketTimeoutException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;

/**
 * Has PostgreSQL check the fencing token inside {@code COMMIT}.
 *
 * <pre>{@code
 * var gate = new PostgresGate(dataSource);
 * try (Grant grant = client.acquire("invoices", LockOptions.waitForever().arm(gate))) {
 *   gate.transaction(grant, connection -> markPaid(connection));
 * }
 * }</pre>
 *
 * <p>The database needs {@code holdfast gate sql install} or {@link #installSql()}. One gate serves
 * every lock of its schema, and may be shared between threads.
 */
public final class PostgresGate implements Gate {
  private static final Duration CARRY_IDLE_LIMIT = Duration.ofMillis(1500);
  private static final Duration DEFAULT_POOL_WAIT = Duration.ofSeconds(3);
  private static final int MAX_SCHEMA_BYTES = 63;

  // The data source of the innermost fenced block that this thread is running.
  private static final ThreadLocal<@Nullable DataSource> IN_BLOCK = new ThreadLocal<>();

  private final DataSource dataSource;
  private final GateSql sql;
  private final @Nullable Duration idleLimit;
  private final Duration poolWait;
  private final Set<Runnable> preconditions;
  private final Set<Consumer<Grant>> armingListeners;

  /** Creates a gate for the schema {@code holdfast}. It makes no connection. */
  public PostgresGate(DataSource dataSource) {
    this(dataSource, "holdfast");
  }

  /** Creates a gate whose tables are in this schema. It makes no connection. */
  public PostgresGate(DataSource dataSource, String schema) {
    this.sql = sqlFor(schema);
    this.dataSource = requireNonNull(dataSource, "dataSource");
    this.idleLimit = null;
    this.poolWait = DEFAULT_POOL_WAIT;
    this.preconditions = new CopyOnWriteArraySet<>();
    this.armingListeners = new CopyOnWriteArraySet<>();
  }

  private PostgresGate(PostgresGate original, @Nullable Duration idleLimit, Duration poolWait) {
    this.sql = original.sql;
    this.dataSource = original.dataSource;
    this.idleLimit = idleLimit;
    this.poolWait = poolWait;
    this.preconditions = original.preconditions;
    this.armingListeners = original.armingListeners;
  }

  /**
   * Returns one SQL statement that installs or upgrades the schema {@code holdfast}. It can run
   * inside a migration's transaction, and more than once.
   */
  public static String installSql() {
    return installSql("holdfast");
  }

  /** Like {@link #installSql()}, for another schema. */
  public static String installSql(String schema) {
    return InstallScript.forSchema(schema);
  }

  /**
   * Returns a copy with an idle limit: PostgreSQL ends a fenced transaction that is idle for this
   * long. Without one, a paused holder keeps its rows locked until a successor arms the gate.
   */
  public PostgresGate withIdleLimit(Duration limit) {
    Checks.between("the idle limit", limit, Duration.ofMillis(1), Duration.ofDays(1));
    return new PostgresGate(this, limit, poolWait);
  }

  /**
   * Returns the limit of {@link #withIdleLimit}, or else 1.5 seconds. That default applies only to
   * transactions that a successor cannot end, as in a schema of release 0.4 or older.
   */
  public Duration idleLimit() {
    return idleLimit == null ? CARRY_IDLE_LIMIT : idleLimit;
  }

  /** Returns a copy whose arming waits this long for a pooled connection, instead of 3 seconds. */
  public PostgresGate withPoolWait(Duration limit) {
    Checks.between("the pool wait", limit, Duration.ofMillis(1), Duration.ofDays(1));
    return new PostgresGate(this, idleLimit, limit);
  }

  /** Returns the source of the gate's connections. */
  public DataSource dataSource() {
    return dataSource;
  }

  /**
   * Adds a check that runs on the acquiring thread before this gate or a copy of it is armed. A
   * framework uses it to refuse a lock that is taken inside one of its transactions.
   */
  public void addPrecondition(Runnable check) {
    preconditions.add(requireNonNull(check, "check"));
  }

  /**
   * Adds an action that runs on the acquiring thread after this gate or a copy of it is armed. A
   * framework uses it to reload what it read before the lock. If it throws, arming fails.
   */
  public void addArmingListener(Consumer<Grant> listener) {
    armingListeners.add(requireNonNull(listener, "listener"));
  }

  /**
   * Returns whether the connection reads data from before this grant armed the gate, as on a
   * replica that lags. It returns false if the connection's role may not read the gate's tables.
   */
  public boolean isBehind(Connection connection, Grant armed) throws SQLException {
    return sql.lacksMark(connection, armed.token());
  }

  /** Refuses a lock inside a transaction, since it would be released before the commit. */
  @Override
  public void beforeAcquire(String lock) {
    if (dataSource.equals(IN_BLOCK.get())) {
      throw new InvalidException(
          "lock " + Checks.quote(lock) + " is taken inside a transaction: take it outside");
    }
    preconditions.forEach(Runnable::run);
  }

  /**
   * Makes the database refuse older tokens. Their fenced transactions get one second to finish, and
   * are then terminated.
   *
   * @throws RefusedException if the token is stale, or an older transaction cannot be ended
   * @throws OutcomeUnknownException if the synchronous standbys do not confirm
   * @throws InvalidException inside a transaction, or if the gate is not installed
   * @throws DeniedException if the database rejects the role, or it lacks a privilege
   * @throws UnavailableException after any other error of the database or the pool
   */
  @Override
  public void arm(Grant grant) throws InterruptedException {
    beforeAcquire(grant.name());
    grant.check();
    try (BorrowedConnection borrowed = borrowForStatements()) {
      raiseMark(borrowed.connection(), grant);
    } catch (SQLException e) {
      if (Thread.interrupted()) {
        throw new InterruptedException("interrupted while arming the PostgreSQL gate");
      }
      sql.throwIfRefused(e);
      throw armingFailure(e);
    }
    armingListeners.forEach(listener -> listener.accept(grant));
  }

  /**
   * Arms the database that this connection leads to, for a framework that routes connections. It
   * commits whatever the connection has sent before, and throws the errors of {@link #arm}.
   */
  public void armOn(Connection connection, Grant grant) {
    try {
      boolean autoCommit = connection.getAutoCommit();
      int networkTimeout = connection.getNetworkTimeout();
      connection.setAutoCommit(true);
      try {
        connection.setNetworkTimeout(Runnable::run, (int) GateSql.ARM_TIMEOUT.toMillis());
        raiseMark(connection, grant);
      } finally {
        if (!connection.isClosed()) {
          connection.setAutoCommit(autoCommit);
          connection.setNetworkTimeout(Runnable::run, networkTimeout);
        }
      }
    } catch (SQLException e) {
      sql.throwIfRefused(e);
      throw armingFailure(e);
    }
  }

  private void raiseMark(Connection connection, Grant grant) throws SQLException {
    if (!sql.arm(connection, grant.token())) {
      throw new OutcomeUnknownException("the standbys have not confirmed that the gate is armed");
    }
  }

  /**
   * Runs the work in a new transaction, and commits if the grant's token, or every token of a set,
   * is current. A normal return means that the transaction was committed.
   *
   * <p>The work must not commit or roll back, except to a savepoint. Its own exceptions and
   * ordinary SQL errors pass through unchanged, after a rollback.
   *
   * @throws RefusedException if the gate refused a token, or the transaction had failed
   * @throws LockLostException if the lock was lost or released; nothing was written
   * @throws OutcomeUnknownException if the commit may have taken effect
   */
  public <E extends Exception> void transaction(Held held, SqlTask<E> work) throws SQLException, E {
    requireNonNull(work, "work");
    transactionResult(
        held,
        connection -> {
          work.run(connection);
          return true;
        });
  }

  /** Like {@link #transaction}, and returns the work's result. */
  public <T extends @Nullable Object, E extends Exception> T transactionResult(
      Held held, SqlFunction<T, E> work) throws SQLException, E {
    requireNonNull(work, "work");
    held.check();
    DataSource enclosing = IN_BLOCK.get();
    try (BorrowedConnection borrowed = BorrowedConnection.forTransaction(dataSource);
        TransactionFence fence = fence(borrowed.connection(), held)) {
      IN_BLOCK.set(dataSource);
      return runAndCommit(borrowed.connection(), fence, work);
    } finally {
      IN_BLOCK.set(enclosing);
    }
  }

  /**
   * Adds a grant's token, or those of a set, to the connection's open transaction. Statements write
   * under the token that was carried last, and the commit checks all of them.
   *
   * <p>Use it inside a fenced transaction. In any other, the {@link #idleLimit} always applies, a
   * rollback to an earlier savepoint undoes the call, and {@code commit} returns normally after a
   * caught error: see {@link #fence}.
   *
   * @throws InvalidException if the connection is in autocommit mode
   */
  public void carry(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    // This precedes the checks, so that a failure that the work catches recurs at the commit.
    boolean fenced = TransactionFence.remember(transactionKey(connection), this, grantsOf(held));
    addTokens(connection, grantsOf(held), fenced);
    held.check();
  }

  /**
   * Fences a transaction that other code commits. Call it first in the transaction, and acquire the
   * lock before that.
   *
   * @throws InvalidException if the connection is in autocommit mode
   */
  public TransactionFence fence(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    TransactionInfo transaction = addTokens(connection, grantsOf(held), /* fenced= */ true);
    held.check();
    return new TransactionFence(this, connection, transaction, grantsOf(held));
  }

  GateSql sql() {
    return sql;
  }

  BorrowedConnection borrowForStatements() throws SQLException {
    return BorrowedConnection.forStatements(PoolWait.getConnection(dataSource, poolWait));
  }

  @Nullable Duration requestedIdleLimit() {
    return idleLimit;
  }

  /** Only a transaction with a fence lets a successor end it, since the fence explains the loss. */
  TransactionInfo addTokens(Connection connection, List<Grant> grants, boolean fenced)
      throws SQLException {
    try {
      if (fenced && sql.hasFence(connection)) {
        return sql.fence(connection, grants.stream().map(Grant::token).toList(), idleLimit);
      }
      TransactionInfo transaction = null;
      for (Grant grant : grants) {
        transaction = sql.carry(connection, grant.token(), idleLimit());
      }
      return requireNonNull(transaction);
    } catch (SQLException e) {
      sql.throwIfRefused(e);
      throw e;
    }
  }

  private String transactionKey(Connection connection) throws SQLException {
    try {
      return sql.transactionKey(connection);
    } catch (SQLException e) {
      sql.throwIfRefused(e); // an earlier refusal may have failed the transaction
      throw e;
    }
  }

  private static void requireTransaction(Connection connection) throws SQLException {
    if (connection.getAutoCommit()) {
      throw new InvalidException("the connection is in autocommit mode: begin a transaction first");
    }
  }

  private static <T extends @Nullable Object, E extends Exception> T runAndCommit(
      Connection connection, TransactionFence fence, SqlFunction<T, E> work)
      throws SQLException, E {
    try {
      T result = work.apply(RestrictedConnection.wrap(connection));
      fence.beforeCommit();
      connection.commit();
      fence.confirmStandbys(); // no hook ran since beforeCommit, so the commit was not a rollback
      return result;
    } catch (HoldfastException e) {
      throw e;
    } catch (SQLException | RuntimeException e) {
      Optional<HoldfastException> cause = fence.explain(e);
      if (cause.isPresent()) {
        throw cause.get();
      }
      throw e;
    }
  }

  private static HoldfastException armingFailure(SQLException error) {
    String summary = SqlErrors.summary(error);
    if (SqlErrors.isConflict(error) || SqlErrors.has(error, SqlErrors.QUERY_CANCELED)) {
      return new RefusedException("undrained", SqlErrors.summaryWithHint(error), error);
    }
    if (SqlErrors.isDenied(error)) {
      return new DeniedException("cannot arm the PostgreSQL gate: " + summary, error);
    }
    if (SqlErrors.has(error, "08006") && error.getCause() instanceof SocketTimeoutException) {
      return new OutcomeUnknownException(
          "PostgreSQL or its standbys have not confirmed that the gate is armed", error);
    }
    return new UnavailableException("cannot arm the PostgreSQL gate: " + summary, error);
  }

  private static List<Grant> grantsOf(Held held) {
    return held instanceof LockSet set ? set.grants() : List.of((Grant) held);
  }

  private static GateSql sqlFor(String schema) {
    Checks.name("schema", schema, MAX_SCHEMA_BYTES);
    return new GateSql(schema);
  }
}
