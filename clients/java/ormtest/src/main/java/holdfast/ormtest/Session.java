package holdfast.ormtest;

import holdfast.Grant;
import holdfast.jdbc.JdbcGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;

/** An open transaction, used in the way that is usual for a library. */
interface Session {
  Connection connection();

  void write(String table, String id) throws SQLException;

  void savepoint(Steps steps) throws SQLException;

  default void execute(String sql) throws SQLException {
    try (Statement statement = connection().createStatement()) {
      statement.execute(sql);
    }
  }

  /** Work in a session. */
  @FunctionalInterface
  interface Steps {
    void run(Session session) throws SQLException;
  }

  /** Adds another token to the transaction. */
  default void carry(JdbcGate gate, Grant grant) throws SQLException {
    gate.carry(connection(), grant);
  }
}
