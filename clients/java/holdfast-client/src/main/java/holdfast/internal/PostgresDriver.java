package holdfast.internal;

import holdfast.InvalidException;
import java.sql.Connection;
import java.sql.SQLException;

/**
 * Asks PostgreSQL's driver about a connection. It is optional, so its interfaces are found by name.
 */
public final class PostgresDriver {
  private PostgresDriver() {}

  /** Returns the process ID that the server, or a pooler, sent at login. */
  public static String loginProcess(Connection connection) throws SQLException {
    return ask(connection, "org.postgresql.PGConnection", "getBackendPID");
  }

  /** Returns whether the server's last reply reported an open or failed transaction. */
  public static boolean isInTransaction(Connection connection) throws SQLException {
    return !ask(connection, "org.postgresql.core.BaseConnection", "getTransactionState")
        .equals("IDLE");
  }

  private static String ask(Connection connection, String type, String getter) throws SQLException {
    try {
      ClassLoader loader = connection.unwrap(Connection.class).getClass().getClassLoader();
      Class<?> driver = Class.forName(type, false, loader);
      return String.valueOf(driver.getMethod(getter).invoke(connection.unwrap(driver)));
    } catch (ReflectiveOperationException e) {
      throw new InvalidException("join needs PostgreSQL's JDBC driver to rule out a pooler", e);
    }
  }
}
