package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.Grant;
import holdfast.Token;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** The statements that the MySQL gate and its Spring support send. */
public final class MySqlSession {
  // holdfast_carry sets this savepoint, and holdfast_seal requires it.
  private static final String SAVEPOINT = "SAVEPOINT holdfast_carried";

  private static final int NO_SUCH_SAVEPOINT = 1305;
  private static final int TRANSACTION_IN_PROGRESS = 1568;
  private static final int READ_ONLY_TRANSACTION = 1792;

  // A row has changed since the snapshot, a lock timeout, a full lock table, and a deadlock.
  private static final Set<Integer> CONFLICTS = Set.of(1020, 1205, 1206, 1213);

  private MySqlSession() {}

  /** Returns whether this JDBC product name is that of MySQL or MariaDB. */
  public static boolean isProduct(String product) {
    return product.equals("MySQL") || product.equals("MariaDB");
  }

  /** Returns whether the server may have rolled back the whole transaction with this error. */
  public static boolean isConflict(SQLException error) {
    return CONFLICTS.contains(error.getErrorCode());
  }

  /** Returns whether a statement has failed because its transaction is read-only. */
  public static boolean isReadOnlyError(SQLException error) {
    return error.getErrorCode() == READ_ONLY_TRANSACTION;
  }

  /** Returns the quoted name of the connection's database and a dot, or "" if it has none. */
  public static String databasePrefix(Connection connection) throws SQLException {
    String name = database(connection);
    return name.isEmpty() ? "" : quote(name) + ".";
  }

  static String database(Connection connection) throws SQLException {
    String schema = connection.getSchema(); // a driver's option makes databases schemas
    String name = schema == null ? connection.getCatalog() : schema;
    return name == null ? "" : name;
  }

  static String quote(String name) {
    return "`" + name.replace("`", "``") + "`";
  }

  /** Runs a statement without a result. */
  public static void execute(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  /** Calls a procedure with a grant's lock and token. */
  public static void call(Connection connection, String procedure, Grant grant)
      throws SQLException {
    send(connection, "CALL " + procedure + "(?, ?)", grant);
  }

  /** Calls a procedure that also takes the ID of a fenced block. */
  public static void call(
      Connection connection, String procedure, Grant grant, @Nullable UUID blockId)
      throws SQLException {
    String id = blockId == null ? "NULL" : "'" + blockId + "'";
    send(connection, "CALL " + procedure + "(?, ?, " + id + ")", grant);
  }

  /** Makes every token below the grant's stale. The prefix names the gate's database. */
  public static void announce(Connection connection, String prefix, Grant grant)
      throws SQLException {
    String[] fields = grant.token().split("[@.]", 3); // the number, the domain and the rest
    String sql =
        """
        INSERT INTO %sholdfast_gate_intent (lock_name, token, slot, number, domain)
        VALUES (?, ?, 0, %s, '%s')
        ON DUPLICATE KEY UPDATE token = IF(VALUES(number) > number, VALUES(token), token),
          number = GREATEST(number, VALUES(number))"""
            .formatted(prefix, fields[0], fields[1]);
    send(connection, sql, grant);
  }

  private static void send(Connection connection, String sql, Grant grant) throws SQLException {
    try (PreparedStatement call = connection.prepareStatement(sql)) {
      call.setBytes(1, grant.name().getBytes(UTF_8)); // whatever the connection's character set
      call.setString(2, grant.token());
      call.execute();
    }
  }

  /** Returns whether the connection's snapshot has the mark of this grant or of a later one. */
  public static boolean seesArming(Connection connection, Grant grant) throws SQLException {
    String sql =
        "SELECT 1 FROM "
            + MySqlGateLocation.prefix(connection)
            + "holdfast_gate_mark WHERE lock_name = ? AND domain = ? AND slot = 0 AND number >= ?";
    try (PreparedStatement query = connection.prepareStatement(sql)) {
      query.setBytes(1, grant.name().getBytes(UTF_8));
      query.setString(2, Token.parse(grant.token()).domain());
      query.setLong(3, grant.tokenNumber());
      try (ResultSet row = query.executeQuery()) {
        return row.next();
      }
    }
  }

  /** Returns whether a transaction is open. MySQL has no variable for that. */
  public static boolean isInTransaction(Connection connection) throws SQLException {
    return failsWith(TRANSACTION_IN_PROGRESS, connection, "SET TRANSACTION READ WRITE");
  }

  /**
   * Returns whether the transaction that carried the tokens is still open. Unlike the seal, it
   * rolls nothing back. It releases the application's savepoints.
   */
  public static boolean isStillFenced(Connection connection) throws SQLException {
    if (failsWith(NO_SUCH_SAVEPOINT, connection, "RELEASE " + SAVEPOINT)) {
      return false;
    }
    markFenced(connection);
    return true;
  }

  /** Makes the seal accept the current transaction. */
  public static void markFenced(Connection connection) throws SQLException {
    execute(connection, SAVEPOINT);
  }

  /** Returns whether any of these Boolean variables of the server is on. */
  public static boolean isAnyOn(Connection connection, String... variables) throws SQLException {
    try (Statement query = connection.createStatement();
        ResultSet row = query.executeQuery("SELECT " + String.join(", ", variables))) {
      row.next();
      for (int i = 1; i <= variables.length; i++) {
        if (!Set.of("0", "OFF").contains(row.getString(i))) {
          return true;
        }
      }
      return false;
    }
  }

  private static boolean failsWith(int code, Connection connection, String sql)
      throws SQLException {
    try {
      execute(connection, sql);
      return false;
    } catch (SQLException e) {
      if (e.getErrorCode() != code) {
        throw e;
      }
      return true;
    }
  }
}
