package holdfast.jdbc;

import holdfast.InvalidException;
import holdfast.internal.engine.Queries;
import java.util.Collection;

/**
 * Installs the PostgreSQL engine from a migration. A client whose role may create tables needs
 * none, because its first lock installs the engine.
 */
public final class PostgresEngine {
  private PostgresEngine() {}

  /**
   * Returns the SQL of {@code holdfast engine install}, which installs or upgrades the engine. Run
   * it with a plain {@code Statement}, as the role that is to own the tables. It can be repeated.
   *
   * @param jobRoles get the rights to take locks and run jobs. With any, the statement also adds
   *     the gate if the database has none.
   * @param readRoles get the rights to monitor and back up
   * @throws InvalidException if a role's name is empty or too long
   */
  public static String installSql(Collection<String> jobRoles, Collection<String> readRoles) {
    return Queries.migration(jobRoles, readRoles, PostgresGate.installSql());
  }
}
