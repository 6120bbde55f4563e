package holdfast.jdbc;

import holdfast.DeniedException;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.OutcomeUnknownException;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.internal.Checks;
import java.net.SocketTimeoutException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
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
public final class PostgresGate extends JdbcGate implements Gate {
  private static final Duration CARRY_IDLE_LIMIT = Duration.ofMillis(1500);
  private static final int MAX_SCHEMA_BYTES = 63;

  private final GateSql sql;
  private final @Nullable Duration idleLimit;

  /** Creates a gate for the schema {@code holdfast}. It makes no connection. */
  public PostgresGate(DataSource dataSource) {
    this(dataSource, "holdfast");
  }

  /** Creates a gate whose tables are in this schema. It makes no connection. */
  public PostgresGate(DataSource dataSource, String schema) {
    super(dataSource, "PostgreSQL");
    this.sql = sqlFor(schema);
    this.idleLimit = null;
  }

  private PostgresGate(
      PostgresGate original, @Nullable Duration idleLimit, @Nullable Duration poolWait) {
    super(original, poolWait);
    this.sql = original.sql;
    this.idleLimit = idleLimit;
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
    return new PostgresGate(this, limit, poolWait());
  }

  /**
   * Returns the limit of {@link #withIdleLimit}, or else 1.5 seconds. That default applies only to
   * transactions that a successor cannot end: see {@link #carry}.
   */
  public Duration idleLimit() {
    return idleLimit == null ? CARRY_IDLE_LIMIT : idleLimit;
  }

  @Override
  public PostgresGate withPoolWait(Duration limit) {
    return new PostgresGate(this, idleLimit, checkPoolWait(limit));
  }

  @Override
  public boolean isBehind(Connection connection, Grant armed) throws SQLException {
    return sql.lacksMark(connection, armed.token());
  }

  @Override
  void announce(Connection connection, Grant grant) throws SQLException {
    sql.announce(connection, grant.token());
  }

  @Override
  void raiseMark(Connection connection, Grant grant) throws SQLException {
    if (!sql.arm(connection, grant.token())) {
      throw new OutcomeUnknownException("the standbys have not confirmed that the gate is armed");
    }
  }

  /**
   * Adds a grant's token, or those of a set, to the connection's open transaction. Statements write
   * under the token that was carried last, and the commit checks all of them.
   *
   * @throws InvalidException if the transaction is not fenced
   */
  @Override
  public void carry(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    // This precedes the checks, so that a failure that the work catches recurs at the commit.
    PostgresFence.of(transactionKey(connection)).remember(this, grantsOf(held));
    addTokens(connection, grantsOf(held));
    held.check();
  }

  @Override
  public TransactionFence fence(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    TransactionInfo transaction = addTokens(connection, grantsOf(held));
    held.check();
    return new TransactionFence(new PostgresFence(this, connection, transaction, grantsOf(held)));
  }

  /**
   * Fences everything that the connection does from now on: a newer holder's arming ends the
   * connection. Arm the gate first. If this fails, it closes the connection.
   *
   * @throws RefusedException if the token is stale or not armed
   * @throws InvalidException behind a pooler, or if the connection is not in autocommit mode
   */
  public void join(Connection connection, Grant grant) throws SQLException {
    PostgresJoin.join(sql, connection, grant, /* trustProxy= */ false);
  }

  /**
   * Like {@link #join}, through a proxy that hides the server's process ID. The proxy must keep one
   * server connection for each client, and close both together.
   */
  public void joinThroughProxy(Connection connection, Grant grant) throws SQLException {
    PostgresJoin.join(sql, connection, grant, /* trustProxy= */ true);
  }

  /**
   * Undoes {@link #join}, so that the connection can serve other work. It must be in autocommit
   * mode. If this fails, it closes the connection, also for its pool.
   */
  public void leave(Connection connection, Grant grant) throws SQLException {
    PostgresJoin.leave(sql, connection, grant);
  }

  GateSql sql() {
    return sql;
  }

  @Override
  boolean hasOpenWork(Connection connection) throws SQLException {
    return sql.hasWritten(connection);
  }

  @Nullable Duration requestedIdleLimit() {
    return idleLimit;
  }

  /** Only a transaction with a fence lets a successor end it, since the fence explains the loss. */
  TransactionInfo addTokens(Connection connection, List<Grant> grants) throws SQLException {
    try {
      sql.requireCurrent(connection);
      return sql.fence(connection, grants.stream().map(Grant::token).toList(), idleLimit);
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

  @Override
  HoldfastException armingFailure(SQLException error) {
    sql.throwIfRefused(error);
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

  private static GateSql sqlFor(String schema) {
    Checks.name("schema", schema, MAX_SCHEMA_BYTES);
    return new GateSql(schema);
  }
}
