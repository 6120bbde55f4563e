package holdfast.jdbc;

import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.internal.MySqlGateLocation;
import holdfast.internal.MySqlGateSafety;
import holdfast.internal.MySqlSession;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import javax.sql.DataSource;

/**
 * Fences transactions on MySQL and MariaDB, through Connector/J or MariaDB's driver.
 *
 * <pre>{@code
 * var gate = new MySqlGate(dataSource);
 * try (Grant grant = client.acquire("invoices", LockOptions.waitForever().arm(gate))) {
 *   gate.transaction(grant, connection -> markPaid(connection));
 * }
 * }</pre>
 *
 * <p>The connections' database needs {@code holdfast gate sql install} or {@link #installSql()}.
 * One gate serves every lock, and may be shared between threads. Arming throws {@link
 * InvalidException} if the gate is outdated, or if the database has two.
 *
 * <p>A deadlock, DDL and {@code TRUNCATE} end a transaction. The block then fails even if the work
 * continues, but whatever it has committed before any takeover stays.
 */
public final class MySqlGate extends JdbcGate {
  private static final Duration MAX_ARMING_TIME = Duration.ofMinutes(1);
  private static final String UNDRAINED = "55P03";

  // It ends the message about an obstacle to arming that will go away by itself.
  private static final String TEMPORARY = ": try again";

  /** Creates the gate. It makes no connection. */
  public MySqlGate(DataSource dataSource) {
    super(dataSource, "MySQL");
  }

  private MySqlGate(MySqlGate original, Duration poolWait) {
    super(original, poolWait);
  }

  /**
   * Returns the statements that install the gate. Run them in order on one connection. They commit
   * any open transaction, and can run more than once. On MySQL, they drop and create procedures, so
   * run them in a migration and not at every start.
   */
  public static List<String> installSql() {
    return InstallScript.forMySql();
  }

  @Override
  public MySqlGate withPoolWait(Duration limit) {
    return new MySqlGate(this, checkPoolWait(limit));
  }

  @Override
  public boolean isBehind(Connection connection, Grant armed) throws SQLException {
    try {
      return !MySqlSession.seesArming(connection, armed);
    } catch (SQLException e) {
      if (MySqlErrors.setupError(e).isPresent()) {
        return false;
      }
      throw e;
    }
  }

  /**
   * Adds tokens to a transaction that is already fenced. Call it before any savepoint, because a
   * new token releases those. Guards accept every token of the transaction, so the grants of the
   * block's own set need no call.
   *
   * @throws InvalidException outside a fenced transaction
   */
  @Override
  public void carry(Connection connection, Held held) throws SQLException {
    MySqlFence.of(connection).add(grantsOf(held));
    held.check();
  }

  @Override
  public TransactionFence fence(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    return new TransactionFence(MySqlFence.begin(this, connection, grantsOf(held), null));
  }

  @Override
  public TransactionFence fenceFromStart(Connection connection, Held held) throws SQLException {
    requireTransaction(connection);
    return new TransactionFence(
        MySqlFence.begin(this, connection, grantsOf(held), UUID.randomUUID()));
  }

  /** One call waits only a few seconds, and the rollback of a large transaction takes longer. */
  @Override
  void raiseMark(Connection connection, Grant grant) throws SQLException {
    MySqlGateSafety.require(connection);
    long start = System.nanoTime();
    long limitNanos = Math.min(grant.remaining().toNanos(), MAX_ARMING_TIME.toNanos());
    while (true) {
      try {
        String prefix = MySqlGateLocation.prefixIfApart(connection);
        MySqlSession.call(connection, prefix + "holdfast_arm", grant);
        return;
      } catch (SQLException e) {
        if (MySqlErrors.isMissing(e) && MySqlGateLocation.hasMoved(connection)) {
          continue;
        }
        boolean temporary = String.valueOf(e.getMessage()).contains(TEMPORARY);
        if (!SqlErrors.has(e, UNDRAINED)
            || (!temporary && System.nanoTime() - start > limitNanos)
            || !grant.isHeld()
            || Thread.currentThread().isInterrupted()) {
          throw e;
        }
      }
    }
  }

  @Override
  void announce(Connection connection, Grant grant) throws SQLException {
    MySqlSession.announce(connection, MySqlGateLocation.prefix(connection), grant);
  }

  @Override
  HoldfastException armingFailure(SQLException error) {
    String summary = SqlErrors.summary(error);
    if (SqlErrors.has(error, UNDRAINED)) {
      return new RefusedException("undrained", summary, error);
    }
    return MySqlErrors.setupError(error)
        .or(() -> RefusedException.find(error))
        .orElseGet(() -> new UnavailableException("cannot arm the MySQL gate: " + summary, error));
  }

  @Override
  boolean hasOpenWork(Connection connection) throws SQLException {
    return MySqlSession.isInTransaction(connection);
  }
}
