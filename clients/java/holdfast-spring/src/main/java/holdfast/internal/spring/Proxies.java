package holdfast.internal.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Creates wrappers that keep all interfaces of a driver's objects. */
final class Proxies {
  private static final Object[] NO_ARGUMENTS = {};

  private static final ClassValue<Class<?>[]> INTERFACES =
      new ClassValue<>() {
        @Override
        protected Class<?>[] computeValue(Class<?> type) {
          return visibleInterfaces(ClassUtils.getAllInterfacesForClass(type))
              .distinct()
              .toArray(Class<?>[]::new);
        }
      };

  private Proxies() {}

  /** Returns a proxy that is equal only to itself. The handler's arguments are never null. */
  static <T> T of(Class<T> type, T target, InvocationHandler handler) {

    Class<?> actual = target.getClass();
    return type.cast(
        Proxy.newProxyInstance(
            actual.getClassLoader(), INTERFACES.get(actual), new WithIdentity(handler)));
  }

  /** Returns the handler of one of these proxies, or null for any other object. */
  static @Nullable InvocationHandler handlerOf(Object object) {
    return Proxy.isProxyClass(object.getClass())
            && Proxy.getInvocationHandler(object) instanceof WithIdentity own
        ? own.handler()
        : null;
  }

  private record WithIdentity(InvocationHandler handler) implements InvocationHandler {
    @Override
    public @Nullable Object invoke(Object proxy, Method method, Object[] arguments)
        throws Throwable {
      return method.getName().equals("equals")
          ? Boolean.valueOf(proxy == arguments[0])
          : handler.invoke(proxy, method, arguments == null ? NO_ARGUMENTS : arguments);
    }
  }

  static @Nullable Object forward(Object target, Method method, Object[] arguments)
      throws SQLException {
    try {
      return method.invoke(target, arguments);
    } catch (ReflectiveOperationException e) {
      if (e.getCause() instanceof SQLException cause) {
        throw cause;
      }
      ReflectionUtils.handleReflectionException(e);
      throw new IllegalStateException(e);
    }
  }

  private static Stream<Class<?>> visibleInterfaces(Class<?>[] types) {
    return Stream.of(types)
        .flatMap(
            type -> isVisible(type) ? Stream.of(type) : visibleInterfaces(type.getInterfaces()));
  }

  private static boolean isVisible(Class<?> type) {
    return Modifier.isPublic(type.getModifiers())
        && !type.isSealed()
        && type.getModule().isExported(type.getPackageName());
  }
}
