package holdfast.internal.spring;

import java.sql.SQLException;
import org.jspecify.annotations.Nullable;

/** The application's call of a JDBC method. */
public interface JdbcCall {
  /** Passes the call to the driver. */
  @Nullable Object run() throws SQLException;
}
