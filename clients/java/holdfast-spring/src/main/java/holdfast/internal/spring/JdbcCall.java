package holdfast.internal.spring;

import java.sql.Connection;
import java.sql.SQLException;
import org.jspecify.annotations.Nullable;

/** The application's call of a JDBC method. */
public interface JdbcCall {
  /** Passes the call to the driver. */
  @Nullable Object run() throws SQLException;

  /** Returns the call of a connection's {@code commit}. */
  static JdbcCall commit(Connection connection) {
    return () -> {
      connection.commit();
      return null;
    };
  }
}
