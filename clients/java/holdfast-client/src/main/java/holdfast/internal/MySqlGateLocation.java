package holdfast.internal;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Finds a database's gate by the rule of the holdfast command: if {@code shop} has no table {@code
 * holdfast_gate}, its gate is in {@code shop_holdfast}.
 */
public final class MySqlGateLocation {
  private static final String SUFFIX = "_holdfast";
  private static final int MAX_DATABASES = 10_000;
  private static final int TABLE_NOT_LOCKED = 1100;

  // A database or a table does not exist, or is hidden from this user.
  private static final Set<Integer> MISSING = Set.of(1044, 1049, 1059, 1102, 1142, 1146);

  // The gates' databases, by URL and current database.
  private static final Map<List<String>, String> FOUND = new ConcurrentHashMap<>();

  private MySqlGateLocation() {}

  /** Returns the database that has the gate, or else the current one, or "". */
  public static String database(Connection connection) throws SQLException {
    String current = MySqlSession.database(connection);
    List<String> key = keyOf(connection, current);
    String known = current.isEmpty() ? current : FOUND.get(key);
    if (known != null) {
      return known;
    }
    for (String candidate : List.of(current, current + SUFFIX)) {
      if (hasGate(connection, candidate)) {
        if (FOUND.size() < MAX_DATABASES) {
          FOUND.put(key, candidate);
        }
        return candidate;
      }
    }
    return current;
  }

  /** Returns the quoted name of the gate's database and a dot, or "". */
  public static String prefix(Connection connection) throws SQLException {
    String name = database(connection);
    return name.isEmpty() ? "" : MySqlSession.quote(name) + ".";
  }

  /** Like {@link #prefix}, but "" for the current database, which a driver may know wrongly. */
  public static String prefixIfApart(Connection connection) throws SQLException {
    String name = database(connection);
    return name.equals(MySqlSession.database(connection)) ? "" : MySqlSession.quote(name) + ".";
  }

  /** Searches again, and returns whether the gate has moved. */
  public static boolean hasMoved(Connection connection) throws SQLException {
    String before = FOUND.remove(keyOf(connection, MySqlSession.database(connection)));
    return before != null && !before.equals(database(connection));
  }

  /** Runs the install script in the database that has the gate, or was created for it. */
  public static void install(Connection connection, List<String> script) throws SQLException {
    MySqlGateSafety.refuseTwoGates(connection);
    String current = MySqlSession.database(connection);
    boolean isApart =
        !current.isEmpty()
            && !staysInPlace(connection, current)
            && finds(connection, "USE " + MySqlSession.quote(current + SUFFIX));
    try {
      for (String sql : script) {
        MySqlSession.execute(connection, sql);
      }
    } finally {
      if (isApart) {
        MySqlSession.execute(connection, "USE " + MySqlSession.quote(current));
      }
    }
  }

  /** A fresh migration drops the tables of a gate, whose holder may still be running. */
  private static boolean staysInPlace(Connection connection, String current) throws SQLException {
    if (hasGate(connection, current)) {
      return true;
    }
    return !hasGate(connection, current + SUFFIX) && hasProcedures(connection, current);
  }

  private static boolean hasProcedures(Connection connection, String database) throws SQLException {
    String sql =
        "SELECT 1 FROM information_schema.ROUTINES"
            + " WHERE routine_schema = ? AND routine_name = 'holdfast_arm'";
    try (PreparedStatement query = connection.prepareStatement(sql)) {
      query.setString(1, database);
      try (ResultSet row = query.executeQuery()) {
        return row.next();
      }
    }
  }

  private static List<String> keyOf(Connection connection, String current) throws SQLException {
    return List.of(String.valueOf(connection.getMetaData().getURL()), current);
  }

  /** A query of information_schema would begin a transaction, or fix its snapshot. */
  private static boolean hasGate(Connection connection, String database) throws SQLException {
    String table = MySqlSession.quote(database) + ".holdfast_gate";
    return finds(connection, "SHOW CREATE TABLE " + table);
  }

  private static boolean finds(Connection connection, String sql) throws SQLException {
    try {
      MySqlSession.execute(connection, sql);
      return true;
    } catch (SQLException e) {
      if (MISSING.contains(e.getErrorCode()) || e.getErrorCode() == TABLE_NOT_LOCKED) {
        return false;
      }
      throw e;
    }
  }
}
