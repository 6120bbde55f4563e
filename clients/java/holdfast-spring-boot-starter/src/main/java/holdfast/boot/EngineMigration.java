package holdfast.boot;

import holdfast.jdbc.PostgresEngine;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import org.flywaydb.core.api.migration.BaseJavaMigration;
import org.flywaydb.core.api.migration.Context;

/**
 * A Flyway migration that installs or upgrades the gate and the PostgreSQL engine. It does nothing
 * in another database, such as H2. The name of the subclass gives its version:
 *
 * <pre>{@code
 * public class V2__Install_holdfast extends EngineMigration {
 *   public V2__Install_holdfast() {
 *     super("app");
 *   }
 * }
 * }</pre>
 */
public abstract class EngineMigration extends BaseJavaMigration {
  private final String script;

  /**
   * Installs into the schema {@code holdfast}.
   *
   * @param jobRoles the application's roles, if the migrations run under another one
   */
  protected EngineMigration(String... jobRoles) {
    script = PostgresEngine.installSql(List.of(jobRoles), List.of());
  }

  @Override
  public void migrate(Context context) throws SQLException {
    Connection connection = context.getConnection();
    if (connection.getMetaData().getDatabaseProductName().equals("PostgreSQL")) {
      try (Statement statement = connection.createStatement()) {
        statement.execute(PostgresGate.installSql());
        statement.execute(script);
      }
    }
  }
}
