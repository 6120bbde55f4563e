package holdfast.internal;

import java.sql.SQLException;

/** A connection that adds the thread's tokens by itself. JDBC's {@code unwrap} finds it. */
public interface SelfFencing {
  /** Leaves fencing to the caller for as long as it has the connection. */
  void stopFencing() throws SQLException;
}
