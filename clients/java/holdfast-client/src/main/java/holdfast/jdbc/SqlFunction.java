package holdfast.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import org.jspecify.annotations.Nullable;

/**
 * Work in a fenced transaction, with a result.
 *
 * @param <T> the result
 * @param <E> another checked exception that the work throws, if any
 */
@FunctionalInterface
public interface SqlFunction<T extends @Nullable Object, E extends Exception> {
  /** Does the work. The gate commits or rolls back afterwards. */
  T apply(Connection connection) throws SQLException, E;
}
