package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** Refuses a MySQL gate that is outdated, and a database that has two. */
public final class MySqlGateSafety {
  private static final String REFUSAL = read("/holdfast/jdbc/mysql-refusal.sql");
  private static final String TWO_GATES = "ZHF30";

  private MySqlGateSafety() {}

  /** Throws unless the gate is safe. Its query may begin a transaction, or fix a snapshot. */
  public static void require(Connection connection) throws SQLException {
    refuse(connection, "ZHF");
  }

  /** Like {@link #require}, but accepts an outdated gate, which an install upgrades. */
  static void refuseTwoGates(Connection connection) throws SQLException {
    refuse(connection, TWO_GATES);
  }

  private static void refuse(Connection connection, String statePrefix) throws SQLException {
    try (Statement query = connection.createStatement();
        ResultSet row = query.executeQuery(REFUSAL)) {
      row.next();
      String refusal = row.getString(1);
      if (refusal.startsWith(statePrefix)) {
        throw UnsafeGate.refusal(refusal.substring(refusal.indexOf(' ') + 1));
      }
    }
  }

  private static String read(String resource) {
    try (InputStream text = MySqlGateSafety.class.getResourceAsStream(resource)) {
      return new String(requireNonNull(text, resource).readAllBytes(), UTF_8);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
