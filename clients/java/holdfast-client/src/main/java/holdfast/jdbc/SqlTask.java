package holdfast.jdbc;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * Work in a fenced transaction.
 *
 * @param <E> another checked exception that the work throws, if any
 */
@FunctionalInterface
public interface SqlTask<E extends Exception> {
  /** Does the work. The gate commits or rolls back afterwards. */
  void run(Connection connection) throws SQLException, E;
}
