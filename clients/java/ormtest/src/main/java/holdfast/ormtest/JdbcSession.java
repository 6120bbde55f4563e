package holdfast.ormtest;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Savepoint;

/** A transaction in plain JDBC. */
record JdbcSession(Connection connection) implements Session {
  @Override
  public void write(String table, String id) throws SQLException {
    try (PreparedStatement insert =
        connection.prepareStatement("INSERT INTO " + table + " VALUES (?)")) {
      insert.setString(1, id);
      insert.executeUpdate();
    }
  }

  @Override
  public void savepoint(Steps steps) throws SQLException {
    Savepoint savepoint = connection.setSavepoint();
    try {
      steps.run(this);
    } catch (SQLException | RuntimeException e) {
      connection.rollback(savepoint);
      throw e;
    }
    connection.releaseSavepoint(savepoint);
  }
}
