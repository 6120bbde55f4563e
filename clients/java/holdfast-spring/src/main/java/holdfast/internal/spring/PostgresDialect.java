package holdfast.internal.spring;

import static java.lang.System.Logger.Level.WARNING;

import holdfast.DeniedException;
import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.jdbc.PostgresGate;
import holdfast.jdbc.TransactionFence;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;

/** Fences with the PostgreSQL gate. */
public class PostgresDialect implements Dialect {
  private static final String TRANSACTION_FAILED = "25P02";
  private static final int MAX_TOKENS_WITHOUT_LIMIT = 32;
  private static final String READ_ONLY = "25006";

  private final Function<Grant, PostgresGate> gates;
  private final boolean allowsCaughtErrors;

  /** Creates the dialect. A grant's gate supplies the schema and the idle limit. */
  public PostgresDialect(Function<Grant, PostgresGate> gates) {
    this(gates, /* allowsCaughtErrors= */ false);
  }

  /**
   * Creates the dialect for code that was written without a gate.
   *
   * @param allowsCaughtErrors whether a commit after an ordinary SQL error rolls back and returns
   *     normally, as the driver's does
   */
  public PostgresDialect(Function<Grant, PostgresGate> gates, boolean allowsCaughtErrors) {
    this.gates = gates;
    this.allowsCaughtErrors = allowsCaughtErrors;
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

  /** VACUUM gets the first error, and a procedure that commits gets the second. */
  @Override
  public boolean needsAutoCommit(SQLException error) {
    return "25001".equals(error.getSQLState()) || "2D000".equals(error.getSQLState());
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

    FencedBlock(Connection connection) {
      this.connection = connection;
    }

    @Override
    public void carry(Grant grant) throws SQLException {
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
