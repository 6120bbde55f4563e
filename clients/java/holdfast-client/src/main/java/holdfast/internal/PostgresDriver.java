package holdfast.internal;

import holdfast.InvalidException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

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

  /** Waits up to a number of milliseconds for notifications, and returns their payloads. */
  public static List<String> notifications(Connection connection, int millis) throws SQLException {
    try {
      Class<?> driver = typeOf(connection, "org.postgresql.PGConnection");
      Method payload =
          typeOf(connection, "org.postgresql.PGNotification").getMethod("getParameter");
      Object received =
          driver.getMethod("getNotifications", int.class).invoke(connection.unwrap(driver), millis);
      List<String> payloads = new ArrayList<>();
      if (received instanceof Object[] notifications) {
        for (Object notification : notifications) {
          payloads.add(String.valueOf(payload.invoke(notification)));
        }
      }
      return payloads;
    } catch (InvocationTargetException e) {
      throw new SQLException("no notifications could be read", e);
    } catch (ReflectiveOperationException e) {
      throw new InvalidException("notifications need PostgreSQL's JDBC driver", e);
    }
  }

  /** Returns the constraint that the server names in an error, or an empty string. */
  public static String constraintOf(SQLException error) {
    try {
      Object fields = error.getClass().getMethod("getServerErrorMessage").invoke(error);
      return fields == null
          ? ""
          : Objects.toString(fields.getClass().getMethod("getConstraint").invoke(fields), "");
    } catch (ReflectiveOperationException _) {
      return ""; // the error is not the driver's
    }
  }

  private static Class<?> typeOf(Connection connection, String name)
      throws SQLException, ClassNotFoundException {
    return Class.forName(
        name, false, connection.unwrap(Connection.class).getClass().getClassLoader());
  }

  private static String ask(Connection connection, String type, String getter) throws SQLException {
    try {
      Class<?> driver = typeOf(connection, type);
      return String.valueOf(driver.getMethod(getter).invoke(connection.unwrap(driver)));
    } catch (ReflectiveOperationException e) {
      throw new InvalidException("join needs PostgreSQL's JDBC driver to rule out a pooler", e);
    }
  }
}
