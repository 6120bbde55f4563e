package holdfast.boot;

import holdfast.internal.CurrentGrants;
import holdfast.internal.spring.Grants;
import holdfast.internal.spring.Proxies;
import java.util.Collection;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;
import java.util.concurrent.PriorityBlockingQueue;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadPoolExecutor;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cglib.proxy.Enhancer;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.core.task.support.TaskExecutorAdapter;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.AsyncAnnotationBeanPostProcessor;
import org.springframework.scheduling.annotation.AsyncConfigurer;
import org.springframework.scheduling.concurrent.ConcurrentTaskExecutor;
import org.springframework.scheduling.concurrent.ConcurrentTaskScheduler;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;

/**
 * Passes a thread's locks to the tasks that it submits to an executor.
 *
 * @param hidesTasks whether queues and handlers see only the executor's own futures
 */
record ExecutorAdvice(DataSourceGate gate, boolean hidesTasks) implements MethodInterceptor {
  private static final Set<Class<?>> SPRING_POOLS =
      Set.of(ThreadPoolTaskExecutor.class, ThreadPoolTaskScheduler.class);
  private static final Set<Class<?>> WITH_FINAL_METHODS =
      Set.of(
          SimpleAsyncTaskExecutor.class,
          SimpleAsyncTaskScheduler.class,
          ConcurrentTaskExecutor.class,
          ConcurrentTaskScheduler.class,
          TaskExecutorAdapter.class);

  /** Returns a proxy of the executor, or reports it and returns it as it is. */
  static Object apply(
      Object executor, String name, DataSourceGate gate, boolean interfacesSuffice) {
    boolean scheduler =
        executor instanceof TaskScheduler || executor instanceof ScheduledExecutorService;
    Class<?> type = ClassUtils.getUserClass(executor);
    boolean keepClass = Proxies.canKeepClass(executor) || WITH_FINAL_METHODS.contains(type);
    if ((keepClass || interfacesSuffice) && !comparesTasks(executor)) {
      var advice = new ExecutorAdvice(gate, SPRING_POOLS.contains(executor.getClass()));
      return withFinalGetters(executor, Proxies.advise(executor, keepClass, advice));
    }
    if (!scheduler) {
      gate.fencing()
          .reportUnfenced(
              "the tasks of the executor " + name,
              "use a ThreadPoolTaskExecutor without a priority queue");
    }
    return executor;
  }

  /** A final getter reads the proxy's own state, so the proxy needs the executor's settings. */
  private static Object withFinalGetters(Object executor, Object proxy) {
    if (executor instanceof ConcurrentTaskExecutor own
        && proxy instanceof ConcurrentTaskExecutor copy) {
      copy.setConcurrentExecutor(own.getConcurrentExecutor()); // final, so it is not passed on
    } else if (executor instanceof SimpleAsyncTaskExecutor own
        && proxy instanceof SimpleAsyncTaskExecutor) {
      // Spring's own proxies run neither the constructor nor the setters.
      Enhancer enhancer = new Enhancer();
      enhancer.setSuperclass(ClassUtils.getUserClass(own));
      enhancer.setInterceptDuringConstruction(false);
      enhancer.setCallback(forwardingTo(proxy));
      var copy = (SimpleAsyncTaskExecutor) enhancer.create();
      copy.setConcurrencyLimit(own.getConcurrencyLimit());
      copy.setThreadFactory(own.getThreadFactory());
      return copy;
    }
    return proxy;
  }

  private static org.springframework.cglib.proxy.MethodInterceptor forwardingTo(Object target) {
    return (self, method, arguments, inherited) -> {
      if (method.getName().equals("equals")) {
        return self == arguments[0];
      } else if (method.getName().startsWith("set")) {
        inherited.invokeSuper(self, arguments);
      }
      return AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
    };
  }

  /** The executor that an {@link AsyncConfigurer} returns need not be a bean. */
  static void applyToAsyncConfigurer(ConfigurableListableBeanFactory beans, DataSourceGate gate) {
    if (beans.getBeanNamesForType(AsyncConfigurer.class, false, false).length == 0) {
      return;
    }
    var configurer = SingletonSupplier.of(() -> beans.getBean(AsyncConfigurer.class));
    for (var async :
        beans.getBeansOfType(AsyncAnnotationBeanPostProcessor.class, false, false).values()) {
      async.configure(
          SingletonSupplier.of(
              () -> {
                Executor own = configurer.obtain().getAsyncExecutor();
                return own == null
                    ? null
                    : (Executor) apply(own, "of @Async", gate, /* interfacesSuffice= */ true);
              }),
          () -> configurer.obtain().getAsyncUncaughtExceptionHandler());
      async.setBeanFactory(beans); // builds its advisor again
    }
  }

  @Override
  public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
    String name = invocation.getMethod().getName();
    Object[] arguments = invocation.getArguments();
    boolean submits =
        name.equals("execute") || name.startsWith("submit") || name.startsWith("invoke");
    if (arguments.length == 0 || arguments[0] == null) {
      return invocation.proceed();
    }
    Class<?> type = invocation.getMethod().getParameterTypes()[0];
    if (submits && !gate.fencing().bindings().isEmpty()) {
      if (type == Runnable.class || type == Callable.class) {
        arguments[0] = Grants.inherit(arguments[0], gate.fencing());
      } else if (arguments[0] instanceof Collection<?> tasks) {
        arguments[0] = tasks.stream().map(task -> Grants.inherit(task, gate.fencing())).toList();
      }
    } else if (hidesTasks && (name.startsWith("submit") || name.startsWith("schedule"))) {
      // It inherits nothing, but a lock that it leaves to expire must not stay on the thread.
      arguments[0] = CurrentGrants.unfenced(() -> Grants.inherit(arguments[0], gate.fencing()));
    }
    return invocation.proceed();
  }

  private static boolean comparesTasks(Object executor) {
    try {
      Object pool =
          executor instanceof ThreadPoolTaskExecutor own ? own.getThreadPoolExecutor() : executor;
      return pool instanceof ThreadPoolExecutor plain
          && plain.getQueue() instanceof PriorityBlockingQueue;
    } catch (IllegalStateException e) {
      return false; // it is not initialized yet
    }
  }
}
