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
import java.util.ArrayList;
import java.util.List;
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

  static Connection targetOf(Connection connection) {
    return Proxies.handlerOf(connection) instanceof ConnectionProxy own
        ? targetOf(own.target)
        : connection;
  }

  @Override
  public @Nullable Object invoke(Object proxy, Method method, Object[] arguments)
      throws SQLException {
    JdbcCall call = () -> Proxies.forward(target, method, arguments);
    return switch (method.getName()) {
      case "createStatement" -> wrapStatement(proxy, fence.explaining(call), "");
      case "prepareStatement", "prepareCall" ->
          wrapStatement(proxy, fence.explaining(call), (String) arguments[0]);
      case "getMetaData" -> wrapMetaData(proxy, target.getMetaData());
      case "commit" -> fence.commit(call);
      case "rollback" -> arguments.length == 0 ? fence.rollback(call) : fence.explaining(call);
      case "releaseSavepoint" -> fence.explaining(call);
      case "setAutoCommit" -> fence.setAutoCommit((Boolean) arguments[0], call);
      case "setReadOnly" -> fence.setReadOnly(call);
      case "setSavepoint", "getCopyAPI" -> fence.explaining(() -> fence.use(call));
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
              ? fence.execute(statement, "", call)
              : call.run();
        });
  }

  private Statement wrapStatement(Object connection, @Nullable Object created, String prepared) {
    Statement statement = (Statement) requireNonNull(created);
    List<String> batch = new ArrayList<>();
    return Proxies.of(
        Statement.class,
        statement,
        (proxy, method, arguments) -> {
          String name = method.getName();
          if (name.equals("addBatch") && arguments.length == 1) {
            batch.add((String) arguments[0]);
          } else if (name.equals("clearBatch")) {
            batch.clear();
          }
          if (!name.startsWith("execute")) {
            return name.equals("getConnection")
                ? connection
                : wrapIfUpdatable(statement, Proxies.forward(statement, method, arguments));
          }
          String sql =
              name.endsWith("Batch") && !batch.isEmpty()
                  ? take(batch)
                  : arguments.length > 0 && arguments[0] instanceof String text ? text : prepared;
          JdbcCall call = () -> Proxies.forward(statement, method, arguments);
          return wrapIfUpdatable(
              statement, fence.explaining(() -> fence.execute(statement, sql, call)));
        });
  }

  private static String take(List<String> batch) {
    String script = String.join("\n;", batch);
    batch.clear();
    return script;
  }
}
