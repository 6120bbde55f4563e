package holdfast.internal;

import static java.lang.System.Logger.Level.DEBUG;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/** Looks behind a pool's connection. Drivers and pools are optional, so they are found by name. */
public final class PooledConnections {
  private static final List<Class<?>> DRIVERS =
      load(
          "org.postgresql.PGConnection",
          "com.mysql.cj.jdbc.JdbcConnection",
          "org.mariadb.jdbc.Connection");
  private static final List<Class<?>> TOMCAT = load("org.apache.tomcat.jdbc.pool.PooledConnection");

  private PooledConnections() {}

  /**
   * Returns the driver's own connection, which is the same at each borrowing. Pools do not agree on
   * the result of {@code unwrap(Connection.class)}.
   */
  public static Optional<Connection> driverOf(Connection pooled) throws SQLException {
    for (Class<?> type : DRIVERS) {
      if (pooled.isWrapperFor(type) && pooled.unwrap(type) instanceof Connection driver) {
        return Optional.of(driver);
      }
    }
    return Optional.empty();
  }

  /** Returns the connection ID that a MySQL server, or a proxy, sent at login, or else -1. */
  public static long mySqlLoginId(Connection driver) {
    String getter = driver.getClass().getName().contains("mariadb") ? "getThreadId" : "getId";
    try {
      return (Long) driver.getClass().getMethod(getter).invoke(driver);
    } catch (ReflectiveOperationException e) {
      return -1;
    }
  }

  /** Returns a connection whose session has ended, in such a way that its pool drops it. */
  public static void discard(Connection pooled) {
    for (Class<?> type : TOMCAT) {
      try {
        // This pool does not look at errors, and would lend the connection again.
        type.getMethod("setDiscarded", boolean.class).invoke(pooled.unwrap(type), true);
      } catch (SQLException | ReflectiveOperationException | RuntimeException e) {
        System.getLogger("holdfast").log(DEBUG, "the connection is not from Tomcat's pool", e);
      }
    }
    // The other pools drop a connection after they have seen it fail.
    try (pooled;
        Statement statement = pooled.createStatement()) {
      statement.execute("SELECT 1");
    } catch (SQLException e) {
      System.getLogger("holdfast").log(DEBUG, "returned a closed connection to its pool", e);
    }
  }

  private static List<Class<?>> load(String... names) {
    return Stream.of(names).flatMap(PooledConnections::loadIfPresent).toList();
  }

  private static Stream<Class<?>> loadIfPresent(String name) {
    try {
      return Stream.of(Class.forName(name, false, PooledConnections.class.getClassLoader()));
    } catch (ClassNotFoundException e) {
      return Stream.empty();
    }
  }
}
