package holdfast.jdbc;

import holdfast.DeniedException;
import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.internal.PostgresDriver;
import java.sql.Connection;
import java.sql.SQLException;

/** Ties a whole connection to a token, and unties it. */
final class PostgresJoin {
  private PostgresJoin() {}

  static void join(GateSql sql, Connection connection, Grant grant, boolean trustProxy)
      throws SQLException {
    call(
        sql,
        connection,
        c -> {
          grant.check();
          sql.join(c, grant.token(), trustProxy ? null : PostgresDriver.loginProcess(c));
        });
  }

  static void leave(GateSql sql, Connection connection, Grant grant) throws SQLException {
    call(sql, connection, c -> sql.leave(c, grant.token()));
  }

  /** After a failure, the connection must be neither used unfenced nor reused while joined. */
  private static void call(GateSql sql, Connection connection, SqlTask<RuntimeException> task)
      throws SQLException {
    try {
      if (!connection.getAutoCommit()) {
        throw new InvalidException("join and leave need a connection in autocommit mode");
      }
      task.run(connection);
    } catch (SQLException e) {
      discard(connection, e);
      throwIfMisused(e);
      sql.throwIfRefused(e);
      throw e;
    } catch (RuntimeException e) {
      discard(connection, e);
      throw e;
    }
  }

  private static void discard(Connection connection, Exception failure) {
    try (connection) {
      connection.abort(Runnable::run); // close alone would return it to its pool
    } catch (SQLException e) {
      failure.addSuppressed(e);
    }
  }

  private static void throwIfMisused(SQLException error) {
    String summary = SqlErrors.summary(error);
    if (SqlErrors.isNotInstalled(error) || SqlErrors.has(error, "ZHF32")) {
      throw new InvalidException(
          "the gate is missing or outdated (" + summary + "): run holdfast gate sql install",
          error);
    }
    if (SqlErrors.has(error, "ZHF30")) {
      String advice = "For a proxy with one server connection per client, use joinThroughProxy";
      throw new InvalidException(summary + ". " + advice, error);
    }
    if (SqlErrors.has(error, "ZHF31")) {
      throw new InvalidException(summary, error);
    }
    if (SqlErrors.isDenied(error)) {
      throw new DeniedException("cannot use the PostgreSQL gate: " + summary, error);
    }
  }
}
