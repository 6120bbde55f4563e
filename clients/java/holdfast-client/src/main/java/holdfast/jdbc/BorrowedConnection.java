package holdfast.jdbc;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.InvalidException;
import holdfast.internal.SelfFencing;
import java.sql.Connection;
import java.sql.SQLException;

/** A connection of the application's pool, which goes back with the settings that it came with. */
final class BorrowedConnection implements AutoCloseable {
  private static final System.Logger LOGGER = System.getLogger(PostgresGate.class.getName());

  private final Connection connection;
  private final boolean autoCommit;
  private final int networkTimeout;

  private BorrowedConnection(Connection connection) throws SQLException {
    this.connection = connection;
    this.autoCommit = connection.getAutoCommit();
    this.networkTimeout = connection.getNetworkTimeout();
  }

  /** Borrows a connection for a transaction. */
  static BorrowedConnection forTransaction(JdbcGate gate) throws SQLException {
    return borrow(gate, gate.getConnection(), /* forStatements= */ false);
  }

  /** Takes over a connection in autocommit mode, with a limit on the wait for each reply. */
  static BorrowedConnection forStatements(JdbcGate gate, Connection pooled) throws SQLException {
    return borrow(gate, pooled, /* forStatements= */ true);
  }

  private static BorrowedConnection borrow(
      JdbcGate gate, Connection connection, boolean forStatements) throws SQLException {
    try {
      if (connection.isWrapperFor(SelfFencing.class)) {
        connection.unwrap(SelfFencing.class).stopFencing();
      }
      BorrowedConnection borrowed = new BorrowedConnection(connection);
      if (forStatements) { // first, because the next steps may wait for a silent server
        connection.setNetworkTimeout(Runnable::run, (int) GateSql.ARM_TIMEOUT.toMillis());
      }
      if (!borrowed.autoCommit) {
        if (gate.hasOpenWork(connection)) {
          connection.setNetworkTimeout(Runnable::run, borrowed.networkTimeout);
          throw new InvalidException(
              "the gate's DataSource returned a connection with an open transaction: "
                  + "take the lock outside the transaction");
        }
        connection.commit(); // A pool may leave the transaction of its setup statements open.
      }
      connection.setAutoCommit(forStatements);
      return borrowed;
    } catch (SQLException | RuntimeException e) {
      closeQuietly(connection);
      throw e;
    }
  }

  static void closeQuietly(Connection connection) {
    try {
      connection.close();
    } catch (SQLException e) {
      LOGGER.log(DEBUG, "could not close a connection", e);
    }
  }

  Connection connection() {
    return connection;
  }

  /** Returns the connection. A failure here must not hide the outcome of the work. */
  @Override
  public void close() {
    try {
      if (!connection.getAutoCommit()) {
        connection.rollback();
      }
      connection.setAutoCommit(autoCommit);
      connection.setNetworkTimeout(Runnable::run, networkTimeout);
    } catch (SQLException e) {
      LOGGER.log(DEBUG, "could not reset a connection", e);
    } finally {
      closeQuietly(connection);
    }
  }
}
