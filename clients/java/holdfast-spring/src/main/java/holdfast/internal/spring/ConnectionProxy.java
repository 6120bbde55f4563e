package holdfast.internal.spring;

import static java.util.Objects.requireNonNull;

import holdfast.internal.SelfFencing;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/**
 * Shows a {@link ConnectionFence} the calls of a connection and its statements that matter to it.
 */
final class ConnectionProxy implements InvocationHandler {
  private static final Set<String> ROW_WRITES = Set.of("insertRow", "updateRow", "deleteRow");

  private final Connection target;
  private final ConnectionFence fence;

  private ConnectionProxy(Connection target, ConnectionFence fence) {
    this.target = target;
    this.fence = fence;
  }

  static Connection wrap(Connection target, ConnectionFence fence) {
    return Proxies.of(Connection.class, target, new ConnectionProxy(target, fence));
  }

  @Override
  public @Nullable Object invoke(Object proxy, Method method, Object[] arguments)
      throws SQLException {
    JdbcCall call = () -> Proxies.forward(target, method, arguments);
    return switch (method.getName()) {
      case "createStatement" -> wrapStatement(proxy, call.run(), "");
      case "prepareStatement", "prepareCall" ->
          wrapStatement(proxy, call.run(), (String) arguments[0]);
      case "getMetaData" -> wrapMetaData(proxy, target.getMetaData());
      case "commit" -> fence.commit(call);
      case "rollback" -> arguments.length == 0 ? fence.rollback(call) : call.run();
      case "setAutoCommit" -> fence.setAutoCommit((Boolean) arguments[0], call);
      case "setReadOnly" -> fence.setReadOnly(call);
      case "setSavepoint" -> fence.use(call);
      case "close" -> fence.close(call);
      case "isWrapperFor" ->
          arguments[0] == SelfFencing.class || target.isWrapperFor((Class<?>) arguments[0]);
      case "unwrap" -> arguments[0] == SelfFencing.class ? fence : unwrap(arguments[0], call);
      default -> call.run();
    };
  }

  /** A driver's own interface can write without a statement, as PostgreSQL's COPY does. */
  private @Nullable Object unwrap(Object type, JdbcCall call) throws SQLException {
    return type == Connection.class ? call.run() : fence.use(call);
  }

  private static DatabaseMetaData wrapMetaData(Object connection, DatabaseMetaData metaData) {
    return Proxies.of(
        DatabaseMetaData.class,
        metaData,
        (proxy, method, arguments) ->
            method.getName().equals("getConnection")
                ? connection
                : Proxies.forward(metaData, method, arguments));
  }

  /** Other results stay unwrapped, so that reading rows costs nothing more. */
  private @Nullable Object wrapIfUpdatable(Statement statement, @Nullable Object result)
      throws SQLException {
    if (!(result instanceof ResultSet rows)
        || statement.getResultSetConcurrency() != ResultSet.CONCUR_UPDATABLE) {
      return result;
    }
    return Proxies.of(
        ResultSet.class,
        rows,
        (proxy, method, arguments) -> {
          JdbcCall call = () -> Proxies.forward(rows, method, arguments);
          return ROW_WRITES.contains(method.getName())
              ? fence.execute(statement, "", /* repeatable= */ false, call)
              : call.run();
        });
  }

  private Statement wrapStatement(Object connection, @Nullable Object created, String prepared) {
    Statement statement = (Statement) requireNonNull(created);
    return Proxies.of(
        Statement.class,
        statement,
        (proxy, method, arguments) -> {
          String name = method.getName();
          if (!name.startsWith("execute")) {
            return name.equals("getConnection")
                ? connection
                : wrapIfUpdatable(statement, Proxies.forward(statement, method, arguments));
          }
          String sql =
              arguments.length > 0 && arguments[0] instanceof String text ? text : prepared;
          boolean repeatable = !name.endsWith("Batch"); // a failed batch is emptied
          JdbcCall call = () -> Proxies.forward(statement, method, arguments);
          return wrapIfUpdatable(statement, fence.execute(statement, sql, repeatable, call));
        });
  }
}
