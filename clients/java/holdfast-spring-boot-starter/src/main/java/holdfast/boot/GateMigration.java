package holdfast.boot;

import holdfast.internal.MySqlGateLocation;
import holdfast.internal.MySqlSession;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import org.flywaydb.core.api.migration.BaseJavaMigration;
import org.flywaydb.core.api.migration.Context;

/**
 * A Flyway migration that installs or upgrades the gate. It does nothing in a database that has no
 * gate, such as H2. The name of the subclass gives its version:
 *
 * <pre>{@code
 * public class V2__Install_holdfast extends GateMigration {}
 * }</pre>
 */
public abstract class GateMigration extends BaseJavaMigration {
  private final String script;

  /** Installs into the schema {@code holdfast}, or on MySQL into the connection's database. */
  protected GateMigration() {
    this("holdfast");
  }

  /** Installs into the PostgreSQL schema that {@code holdfast.fencing.schema} names. */
  protected GateMigration(String schema) {
    script = PostgresGate.installSql(schema);
  }

  @Override
  public void migrate(Context context) throws SQLException {
    Connection connection = context.getConnection();
    String product = connection.getMetaData().getDatabaseProductName();
    if (MySqlSession.isProduct(product)) {
      MySqlGateLocation.install(connection, MySqlGate.installSql());
    } else if (product.equals("PostgreSQL")) {
      try (Statement statement = connection.createStatement()) {
        statement.execute(script);
      }
    }
  }
}
