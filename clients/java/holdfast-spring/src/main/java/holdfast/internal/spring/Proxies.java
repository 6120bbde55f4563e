package holdfast.internal.spring;

import java.lang.reflect.Field;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Creates wrappers that keep the interfaces of their targets, or even their classes. */
public final class Proxies {
  static final ClassValue<Class<?>[]> INTERFACES =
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
  @SuppressWarnings("ReferenceEquality")
  static <T> T of(Class<T> type, T target, InvocationHandler handler) {
    Class<?> actual = target.getClass();
    InvocationHandler withIdentity =
        (proxy, method, arguments) ->
            method.getName().equals("equals")
                ? Boolean.valueOf(proxy == arguments[0])
                : handler.invoke(proxy, method, arguments == null ? new Object[0] : arguments);
    return type.cast(
        Proxy.newProxyInstance(actual.getClassLoader(), INTERFACES.get(actual), withIdentity));
  }

  /** Returns a proxy that has the target's class if that {@link #canKeepClass can be kept}. */
  public static Object advise(Object target, MethodInterceptor advice, Class<?>... interfaces) {
    return advise(target, canKeepClass(target), advice, interfaces);
  }

  /** Returns a proxy of the target's class, or only of its interfaces. */
  public static Object advise(
      Object target, boolean keepClass, MethodInterceptor advice, Class<?>... interfaces) {
    ProxyFactory factory = new ProxyFactory(target);
    factory.setProxyTargetClass(keepClass);
    Stream.of(interfaces).forEach(factory::addInterface);
    factory.addAdvice(advice);
    return factory.getProxy();
  }

  /** Returns whether a subclass that passes calls on can stand in for the object. */
  public static boolean canKeepClass(Object target) {
    Class<?> type = ClassUtils.getUserClass(target);
    return !Modifier.isFinal(type.getModifiers())
        && !Modifier.isPrivate(type.getModifiers())
        && !type.getName().startsWith("java.")
        && Stream.of(type.getDeclaredFields()).noneMatch(Proxies::isExposed)
        && Stream.of(type.getDeclaredConstructors())
            .anyMatch(each -> !Modifier.isPrivate(each.getModifiers()))
        && Stream.of(type.getMethods())
            .filter(method -> method.getDeclaringClass() != Object.class)
            .map(Method::getModifiers)
            .noneMatch(flags -> Modifier.isFinal(flags) && !Modifier.isStatic(flags));
  }

  /** Other classes could read such a field from the proxy, where it is not set. */
  private static boolean isExposed(Field field) {
    return !field.isSynthetic()
        && (field.getModifiers() & (Modifier.PRIVATE | Modifier.PROTECTED | Modifier.STATIC)) == 0;
  }

  static @Nullable Object forward(Object target, Method method, Object[] arguments)
      throws SQLException {
    try {
      ReflectionUtils.makeAccessible(method);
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
