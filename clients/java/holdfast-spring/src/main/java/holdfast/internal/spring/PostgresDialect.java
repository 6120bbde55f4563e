package holdfast.internal.spring;

import static java.lang.System.Logger.Level.WARNING;

import holdfast.DeniedException;
import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.internal.PostgresDriver;
import holdfast.jdbc.PostgresGate;
import holdfast.jdbc.TransactionFence;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Fences with the PostgreSQL gate. */
public class PostgresDialect implements Dialect {
  private static final String TRANSACTION_FAILED = "25P02";
  private static final int MAX_TOKENS_WITHOUT_LIMIT = 32;
  private static final String READ_ONLY = "25006";

  private final Function<Grant, PostgresGate> gates;
  private final boolean allowsCaughtErrors;
  private final @Nullable PostgresSchema schema;

  /** Creates the dialect. A grant's gate supplies the schema and the idle limit. */
  public PostgresDialect(Function<Grant, PostgresGate> gates) {
    this.gates = gates;
    allowsCaughtErrors = false;
    schema = null;
  }

  /**
   * Creates the dialect for code that was written without a gate. Connections can join, and a
   * commit after an ordinary SQL error rolls back and returns normally, as the driver's does.
   */
  public PostgresDialect(PostgresGate gate, String schema) {
    gates = grant -> gate;
    allowsCaughtErrors = true;
    this.schema = new PostgresSchema(schema);
  }

  @Override
  public boolean supports(String product) {
    return product.equals("PostgreSQL");
  }

  @Override
  public Optional<String> arm(Connection connection, Grant grant) throws SQLException {
    PostgresGate gate = gates.apply(grant);
    try {
      gate.armOn(connection, grant);
      return Optional.empty();
    } catch (InvalidException | DeniedException e) {
      return Optional.of(String.valueOf(e.getMessage()));
    } catch (UnavailableException e) {
      if (e.getCause() instanceof SQLException cause && READ_ONLY.equals(cause.getSQLState())) {
        return Replicas.catchUp(connection, this, gate, grant);
      }
      throw e;
    }
  }

  @Override
  public Transaction begin(Connection connection, Consumer<String> unfenced) {
    return new FencedBlock(connection);
  }

  @Override
  public boolean hasWritten(Connection connection) throws SQLException {
    try {
      return isTrue(connection, "SELECT pg_current_xact_id_if_assigned() IS NOT NULL");
    } catch (SQLException e) {
      if (TRANSACTION_FAILED.equals(e.getSQLState())) {
        return false;
      }
      throw e;
    }
  }

  @Override
  public boolean refusesWrites(Connection connection) throws SQLException {
    return isTrue(connection, "SHOW transaction_read_only");
  }

  @Override
  public boolean isReplica(Connection connection) throws SQLException {
    return isTrue(connection, "SELECT pg_is_in_recovery()");
  }

  @Override
  public StatementKind kindOf(String sql) {
    return PostgresStatements.kindOf(sql);
  }

  @Override
  public boolean needsAutoCommit(Connection connection, StatementKind kind, String sql)
      throws SQLException {
    return kind != StatementKind.QUERY
        && kind != StatementKind.ROW_WRITE
        && PostgresStatements.needAutoCommit(connection, sql);
  }

  @Override
  public boolean isInTransaction(Connection connection) throws SQLException {
    try {
      return PostgresDriver.isInTransaction(connection);
    } catch (InvalidException e) {
      return !connection.getAutoCommit(); // another driver does not tell
    }
  }

  @Override
  public Optional<JdbcCall> join(Connection connection, Grant grant) throws SQLException {
    return schema == null ? Optional.empty() : schema.join(connection, grant);
  }

  @Override
  public Optional<String> missingRights(Connection connection) throws SQLException {
    return schema == null ? Optional.empty() : schema.missingRights(connection);
  }

  /** Runs a query whose result is one Boolean. */
  static boolean isTrue(Connection connection, String sql) throws SQLException {
    try (Statement query = connection.createStatement();
        ResultSet row = query.executeQuery(sql)) {
      return row.next() && row.getBoolean(1);
    }
  }

  private final class FencedBlock implements Transaction {
    private final Connection connection;
    private Optional<TransactionFence> fence = Optional.empty();
    private int tokens;
    private @Nullable String firstRole;

    FencedBlock(Connection connection) {
      this.connection = connection;
    }

    @Override
    public void saveRole() throws SQLException {
      if (firstRole == null) {
        firstRole = role();
      }
    }

    @Override
    public void carry(Grant grant) throws SQLException {
      if (firstRole == null) {
        send(grant);
        return;
      }
      // The job's role may have no access to the gate.
      String selected = role();
      setRole(firstRole);
      send(grant);
      setRole(selected);
    }

    /** Unlike a query, SHOW leaves the isolation level open. */
    private String role() throws SQLException {
      try (Statement query = connection.createStatement();
          ResultSet row = query.executeQuery("SHOW role")) {
        row.next();
        return row.getString(1);
      }
    }

    private void setRole(String role) throws SQLException {
      try (PreparedStatement query =
          connection.prepareStatement("SELECT set_config('role', ?, true)")) {
        query.setString(1, role);
        query.execute();
      }
    }

    private void send(Grant grant) throws SQLException {
      PostgresGate gate = gates.apply(grant);
      tokens++;
      if (tokens > MAX_TOKENS_WITHOUT_LIMIT) {
        // The default would be 1.5 s. A shorter limit of an earlier token still applies.
        gate = gate.withIdleLimit(Duration.ofDays(1));
      }
      if (fence.isEmpty()) {
        fence = Optional.of(gate.fence(connection, grant));
      } else {
        gate.carry(connection, grant);
      }
    }

    @Override
    public void seal() {
      try {
        fence.ifPresent(TransactionFence::beforeCommit);
      } catch (RefusedException e) {
        boolean caughtError =
            e.kind().equals("aborted")
                && e.getCause() instanceof SQLException cause
                && TRANSACTION_FAILED.equals(cause.getSQLState());
        if (!caughtError || !allowsCaughtErrors) {
          throw e;
        }
        System.getLogger("holdfast")
            .log(WARNING, "a commit has written nothing, because the work had caught an SQL error");
      }
    }

    @Override
    public void sealOneWrite() {
      fence.ifPresent(TransactionFence::beforeCommitOfOneWrite);
    }

    @Override
    public void confirm() {
      fence.ifPresent(TransactionFence::confirmStandbys);
    }

    @Override
    public Optional<HoldfastException> explain(SQLException error) {
      return fence.flatMap(open -> open.explain(error));
    }

    @Override
    public void close() {
      fence.ifPresent(TransactionFence::close);
    }
  }
}
