package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * PostgreSQL under the test double. Its tokens would tie the database to a fence domain that ends
 * with the test, so holders bypass the guards instead, and only the client checks their locks.
 */
public final class UnguardedDialect extends PostgresDialect {
  private final String function;

  /** Creates the dialect. The schema's name must need no escaping. */
  public UnguardedDialect(PostgresGate gate, String schema) {
    super(grant -> gate);
    function = '"' + schema + "\".holdfast_unguarded";
  }

  @Override
  public Optional<String> arm(Connection connection, Grant grant) {
    return Optional.empty();
  }

  @Override
  public Transaction begin(Connection connection, Consumer<String> unfenced) {
    String usable = "SELECT to_regproc('" + function + "') IS NOT NULL AND NOT pg_is_in_recovery()";
    return grant -> {
      if (isTrue(connection, usable)) {
        isTrue(connection, "SELECT " + function + "()");
      }
    };
  }

  @Override
  public Optional<JdbcCall> join(Connection connection, Grant grant) {
    return Optional.of(() -> null);
  }
}
