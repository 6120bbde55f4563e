package holdfast.boot;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import holdfast.internal.spring.InheritedTask;
import java.lang.reflect.Method;
import java.time.Instant;
import java.util.Collection;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.ResolvableType;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.util.ClassUtils;

/** Passes a thread's locks to the tasks that it submits to an executor without a decorator. */
class ExecutorAdvice implements MethodInterceptor {
  private static final Set<String> POOL_GETTERS =
      Set.of("getThreadPoolExecutor", "getScheduledExecutor", "getScheduledThreadPoolExecutor");

  final DataSourceFencing fencing;
  final String name;

  // In place of a decorator, it also covers due tasks and the inner pool, and cleans each thread.
  private final boolean replacesDecorator;

  // Micrometer keeps only a weak reference to the wrapper of an inner pool.
  private final Map<Object, Object> pools = new ConcurrentHashMap<>();

  ExecutorAdvice(DataSourceFencing fencing, String name, boolean replacesDecorator) {
    this.fencing = fencing;
    this.name = name;
    this.replacesDecorator = replacesDecorator;
  }

  static boolean isApplied(Object executor) {
    return executor instanceof Advised proxy
        && Stream.of(proxy.getAdvisors())
            .anyMatch(each -> each.getAdvice() instanceof ExecutorAdvice);
  }

  @Override
  public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
    String method = invocation.getMethod().getName();
    if (method.equals("newTaskFor")) {
      return newTaskFor(invocation);
    }
    if (method.equals("execute") || method.startsWith("submit") || method.startsWith("invoke")) {
      wrapTasks(invocation, Grants.toInherit(fencing));
    } else if (replacesDecorator && method.startsWith("schedule")) {
      // A schedule outlives the job that has set it up.
      boolean due = method.equals("schedule") && isDue(invocation);
      wrapTasks(invocation, due ? Grants.toInherit(fencing) : List.of());
    }
    Object result = invocation.proceed();
    if (replacesDecorator && result != null && POOL_GETTERS.contains(method)) {
      return pools.computeIfAbsent(result, pool -> Wrapping.of(pool, true).apply(pool, this));
    }
    return result;
  }

  /** A completion service calls this protected method, which the JDK closes to a proxy. */
  private static @Nullable Object newTaskFor(MethodInvocation invocation) throws Throwable {
    Object executor = requireNonNull(invocation.getThis());
    Object[] arguments = invocation.getArguments();
    Method own = ClassUtils.getMostSpecificMethod(invocation.getMethod(), executor.getClass());
    if (!own.getDeclaringClass().getName().startsWith("java.")) {
      return AopUtils.invokeJoinpointUsingReflection(executor, own, arguments);
    }
    return arguments.length == 1
        ? new FutureTask<>((Callable<?>) arguments[0])
        : new FutureTask<>((Runnable) arguments[0], arguments[1]);
  }

  private static boolean isDue(MethodInvocation schedule) {
    Object[] arguments = schedule.getArguments();
    Object when = arguments.length > 1 ? arguments[1] : null;
    if (when instanceof Date date) {
      when = date.toInstant();
    }
    if (when instanceof Instant start && schedule.getThis() instanceof TaskScheduler scheduler) {
      return !start.isAfter(scheduler.getClock().instant());
    }
    return when instanceof Long delay && delay <= 0;
  }

  private void wrapTasks(MethodInvocation invocation, List<Grant> grants) {
    Object[] arguments = invocation.getArguments();
    if ((grants.isEmpty() && !replacesDecorator) || arguments.length == 0 || arguments[0] == null) {
      return;
    }
    Object executor = requireNonNull(invocation.getThis());
    var type = ResolvableType.forMethodParameter(invocation.getMethod(), 0);
    if (isTask(type)) {
      arguments[0] = wrap(arguments[0], executor, grants);
    } else if (arguments[0] instanceof Collection<?> tasks
        && type.toClass().isAssignableFrom(List.class)
        && isTask(type.getGeneric())) {
      arguments[0] = tasks.stream().map(task -> wrap(task, executor, grants)).toList();
    }
  }

  private static boolean isTask(ResolvableType type) {
    return type.toClass() == Runnable.class || type.toClass() == Callable.class;
  }

  private Object wrap(Object task, Object executor, List<Grant> grants) {
    if (InheritedTask.mustStayUnwrapped(task, grants)) {
      return task;
    }
    Wrapping wrapping = Wrapping.ofTask(task, executor);
    if (wrapping == Wrapping.INTERFACES) {
      return InheritedTask.wrap(task, grants, /* firstRunOnly= */ false);
    }
    if (wrapping == Wrapping.SUBCLASS) {
      return InheritedTask.wrapKeepingClass(task, grants);
    }
    String what = tasksLike(task);
    String reason = "it may need their class; if not, submit task::run";
    for (Grant grant : grants) {
      fencing.warn("cannot fence " + what + ": " + reason);
      fencing.jobThreads.beforeWrites(
          grant, task, () -> fencing.reportUnfenced(grant, what, reason));
    }
    return task;
  }

  String tasksLike(Object task) {
    return "tasks of " + task.getClass() + " in the executor " + name;
  }
}
