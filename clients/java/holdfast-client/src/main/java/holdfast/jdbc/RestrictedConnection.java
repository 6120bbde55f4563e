package holdfast.jdbc;

import holdfast.InvalidException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import org.jspecify.annotations.Nullable;

/**
 * The connection that a fenced block sees. It cannot end the transaction, because the block's later
 * statements would then run without the token.
 */
final class RestrictedConnection implements InvocationHandler {
  private final Connection target;

  private RestrictedConnection(Connection target) {
    this.target = target;
  }

  static Connection wrap(Connection target) {
    ClassLoader loader = RestrictedConnection.class.getClassLoader();
    Class<?>[] interfaces = {Connection.class};
    return (Connection)
        Proxy.newProxyInstance(loader, interfaces, new RestrictedConnection(target));
  }

  @Override
  public @Nullable Object invoke(Object proxy, Method method, Object @Nullable [] nullableArguments)
      throws Throwable {
    Object[] arguments = nullableArguments == null ? new Object[0] : nullableArguments;
    if (endsTransaction(method, arguments)) {
      throw new InvalidException(
          "a fenced block must not call " + method.getName() + ": the gate ends its transaction");
    }
    try {
      return switch (method.getName()) {
        case "close" -> null; // Libraries close the connections that they are given.
        case "equals" -> proxy == arguments[0];
        default -> method.invoke(target, arguments);
      };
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
