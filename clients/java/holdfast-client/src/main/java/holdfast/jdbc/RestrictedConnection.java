package holdfast.jdbc;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.InvalidException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import org.jspecify.annotations.Nullable;

/**
 * The connection that a fenced block sees. It cannot end the transaction, because the block's later
 * statements would then run without the token. For the same reason, it makes no statements once the
 * block has ended, and closes those that it has made. They are not wrapped, because applications
 * cast them to the classes of their driver.
 */
final class RestrictedConnection implements InvocationHandler {
  private static final System.Logger LOGGER = System.getLogger(JdbcGate.class.getName());
  private static final String INVALID_TRANSACTION_STATE = "25000";

  private final Connection target;
  // Each call holds the read lock, so the write lock waits for those of the block's other threads.
  private final ReadWriteLock calls = new ReentrantReadWriteLock(/* fair= */ true);
  // The references are weak, because a long block may make millions of statements.
  private final Set<Statement> statements =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));
  private boolean ended;

  private RestrictedConnection(Connection target) {
    this.target = target;
  }

  /** Runs the work. When this returns or throws, its statements are closed. */
  static <T extends @Nullable Object, E extends Exception> T lend(
      Connection target, SqlFunction<T, E> work) throws SQLException, E {
    RestrictedConnection handler = new RestrictedConnection(target);
    ClassLoader loader = RestrictedConnection.class.getClassLoader();
    Class<?>[] interfaces = {Connection.class};
    try {
      return work.apply((Connection) Proxy.newProxyInstance(loader, interfaces, handler));
    } finally {
      handler.end();
    }
  }

  private void end() {
    calls.writeLock().lock();
    try {
      ended = true;
    } finally {
      calls.writeLock().unlock();
    }
    statements.forEach(RestrictedConnection::closeQuietly);
  }

  /** A failure here must not hide the outcome of the work, nor leave other statements open. */
  private static void closeQuietly(Statement statement) {
    try {
      if (!statement.isClosed()) {
        statement.close();
      }
    } catch (SQLException | RuntimeException e) {
      LOGGER.log(DEBUG, "could not close a statement", e);
    }
  }

  @Override
  @SuppressWarnings("ReferenceEquality")
  public @Nullable Object invoke(Object proxy, Method method, Object @Nullable [] nullableArguments)
      throws Throwable {
    Object[] arguments = nullableArguments == null ? new Object[0] : nullableArguments;
    if (endsTransaction(method, arguments)) {
      throw new InvalidException(
          "a fenced block must not call " + method.getName() + ": the gate ends its transaction");
    }
    return switch (method.getName()) {
      case "close" -> null; // Libraries close the connections that they are given.
      case "equals" -> proxy == arguments[0];
      case "createStatement", "prepareStatement", "prepareCall" -> callInBlock(method, arguments);
      case "setSavepoint", "releaseSavepoint", "rollback", "setAutoCommit", "unwrap" ->
          callInBlock(method, arguments);
      default -> call(method, arguments);
    };
  }

  private @Nullable Object callInBlock(Method method, Object[] arguments) throws Throwable {
    calls.readLock().lock();
    try {
      if (ended) {
        throw new SQLException(
            "the fenced transaction has ended, so this statement was not sent:"
                + " wait for other threads inside the block",
            INVALID_TRANSACTION_STATE);
      }
      Object result = call(method, arguments);
      if (result instanceof Statement statement) {
        statements.add(statement);
      }
      return result;
    } finally {
      calls.readLock().unlock();
    }
  }

  private @Nullable Object call(Method method, Object[] arguments) throws Throwable {
    try {
      return method.invoke(target, arguments);
    } catch (InvocationTargetException e) {
      throw e.getTargetException();
    }
  }

  private static boolean endsTransaction(Method method, Object[] arguments) {
    return switch (method.getName()) {
      case "commit", "rollback" -> arguments.length == 0; // A savepoint may be rolled back.
      case "setAutoCommit" -> (Boolean) arguments[0];
      default -> false;
    };
  }
}
