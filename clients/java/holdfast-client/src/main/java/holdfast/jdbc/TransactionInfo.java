package holdfast.jdbc;

import java.sql.ResultSet;
import java.sql.SQLException;
import org.jspecify.annotations.Nullable;

/**
 * What the first statement of a fenced transaction learns about it.
 *
 * @param key identifies the transaction among those of all servers
 * @param id the server's transaction ID, which a read-only transaction lacks
 * @param server identifies the running server, outside of which the ID has no meaning
 * @param role the setting {@code role} before the work began
 * @param hasStandbys whether the server had synchronous standbys at that time
 * @param ticket the result of {@code holdfast_fence}, or null in a schema without that function
 */
record TransactionInfo(
    String key,
    @Nullable String id,
    String server,
    String role,
    boolean hasStandbys,
    @Nullable String ticket) {
  static TransactionInfo read(ResultSet row) throws SQLException {
    return new TransactionInfo(
        row.getString(1),
        row.getString(2),
        row.getString(3),
        row.getString(4),
        row.getBoolean(5),
        row.getString(6));
  }
}
