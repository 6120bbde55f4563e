package holdfast.internal.spring;

import holdfast.DeniedException;
import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.internal.MySqlSession;
import holdfast.jdbc.MySqlGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.regex.Pattern;

/** Fences with the gate for MySQL and MariaDB. */
public class MySqlDialect implements Dialect {
  private static final Pattern UNSEEN_COMMIT =
      Pattern.compile(
          "\\b(call|execute|commit|begin|start|create|alter|drop|rename|truncate)\\b",
          Pattern.CASE_INSENSITIVE);
  private static final int NO_SUCH_PROCEDURE = 1305;
  private static final int TABLE_DENIED = 1142;
  private static final int PROCEDURE_DENIED = 1370;

  private final MySqlGate gate;

  /** Creates the dialect. */
  public MySqlDialect(MySqlGate gate) {
    this.gate = gate;
  }

  /** Returns the dialect for the test double, whose tokens must not reach the database. */
  public static Dialect withoutTokens(MySqlGate gate) {
    return new MySqlDialect(gate) {
      @Override
      public Optional<String> arm(Connection connection, Grant grant) {
        return Optional.empty();
      }

      @Override
      public boolean predates(Connection connection, Grant grant) {
        return false;
      }

      @Override
      public Transaction begin(Connection connection, Consumer<String> unfenced) {
        return grant -> {};
      }

      @Override
      public Optional<JdbcCall> join(Connection connection, Grant grant) {
        return Optional.of(() -> null);
      }
    };
  }

  @Override
  public boolean supports(String product) {
    return MySqlSession.isProduct(product);
  }

  @Override
  public Optional<String> arm(Connection connection, Grant grant) throws SQLException {
    if (isReplica(connection)) {
      return Replicas.catchUp(connection, this, gate, grant);
    }
    // A job's first transaction may be read-only, and must not read before the arming.
    boolean readOnly = connection.isReadOnly();
    try {
      if (readOnly) {
        connection.setReadOnly(false);
      }
      gate.armOn(connection, grant);
      return Optional.empty();
    } catch (InvalidException | DeniedException e) {
      return Optional.of(String.valueOf(e.getMessage()));
    } finally {
      if (readOnly && !connection.isClosed()) {
        connection.setReadOnly(true);
      }
    }
  }

  @Override
  public Transaction begin(Connection connection, Consumer<String> unfenced) {
    return new MySqlTransaction(gate, connection, unfenced);
  }

  /** Tenants often share a URL, and select their database with {@code setCatalog}. */
  @Override
  public String locate(Connection connection) throws SQLException {
    return connection.getMetaData().getURL() + " " + MySqlSession.databasePrefix(connection);
  }

  @Override
  public StatementKind kindOf(String sql) {
    return StatementKind.ofMySql(sql);
  }

  /** A driver may keep JDBC's flag to itself, and let the connection write. */
  @Override
  public boolean isReadOnly(Connection connection) throws SQLException {
    return refusesWrites(connection);
  }

  @Override
  public boolean refusesWrites(Connection connection) throws SQLException {
    boolean mariaDb = connection.getMetaData().getDatabaseProductVersion().contains("MariaDB");
    String session = mariaDb ? "@@tx_read_only" : "@@transaction_read_only";
    return MySqlSession.isAnyOn(connection, session, "@@read_only", "@@innodb_read_only");
  }

  @Override
  public boolean isReplica(Connection connection) throws SQLException {
    return MySqlSession.isAnyOn(connection, "@@read_only", "@@innodb_read_only");
  }

  @Override
  public boolean predates(Connection connection, Grant grant) throws SQLException {
    return gate.isBehind(connection, grant);
  }

  /** Carrying a token is a write, which would cost each query a synced commit. */
  @Override
  public Optional<Object> tryRead(Connection connection, Statement query, JdbcCall call)
      throws SQLException {
    if (query.getFetchSize() != 0) {
      // A streamed result must be read before any other statement, and may not fit in memory.
      return Optional.ofNullable(call.run());
    }
    MySqlSession.execute(connection, "START TRANSACTION READ ONLY");
    try {
      return Optional.ofNullable(call.run());
    } catch (SQLException e) {
      if (MySqlSession.isReadOnlyError(e)) {
        return Optional.empty();
      }
      throw e;
    } finally {
      if (!connection.isClosed()) {
        MySqlSession.execute(connection, "COMMIT");
      }
    }
  }

  /** MySQL does not tell an ordinary user whether a transaction has written. */
  @Override
  public boolean hasWritten(Connection connection) throws SQLException {
    return !refusesWrites(connection);
  }

  @Override
  public boolean needsAutoCommit(Connection connection, StatementKind kind, String sql) {
    return kind == StatementKind.BEGIN
        || kind == StatementKind.IMPLICIT_COMMIT
        || kind == StatementKind.LOCK_TABLES;
  }

  @Override
  public boolean mayCommitUnseen(String sql) {
    return UNSEEN_COMMIT.matcher(sql).find();
  }

  @Override
  public boolean isInTransaction(Connection connection) throws SQLException {
    return MySqlSession.isInTransaction(connection);
  }

  @Override
  public Optional<JdbcCall> join(Connection connection, Grant grant) throws SQLException {
    String database = MySqlSession.databasePrefix(connection); // the job may select another
    try {
      MySqlSession.call(connection, database + "holdfast_join", grant);
    } catch (SQLException e) {
      if (e.getErrorCode() == NO_SUCH_PROCEDURE || isDenied(e) || "ZHF32".equals(e.getSQLState())) {
        return Optional.empty();
      }
      throw e;
    }
    return Optional.of(
        () -> {
          MySqlSession.call(connection, database + "holdfast_leave", grant);
          return null;
        });
  }

  @Override
  public Optional<String> missingRights(Connection connection) {
    try {
      MySqlSession.execute(connection, "SELECT 1 FROM holdfast_gate_mark WHERE FALSE");
      MySqlSession.execute(connection, "CALL holdfast_arm(NULL, 'probe')");
      return Optional.empty();
    } catch (SQLException e) {
      return isDenied(e)
          ? Optional.of("SELECT, INSERT, UPDATE, DELETE and EXECUTE")
          : Optional.empty();
    }
  }

  private static boolean isDenied(SQLException error) {
    return error.getErrorCode() == TABLE_DENIED || error.getErrorCode() == PROCEDURE_DENIED;
  }

  /** Even a read-only transaction would let TRUNCATE through, whose implicit commit ends it. */
  @Override
  public void disable(Connection connection) throws SQLException {
    connection.abort(Runnable::run);
  }
}
