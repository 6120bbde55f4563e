package holdfast.boot;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import holdfast.internal.spring.InheritedTask;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ThreadPoolExecutor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * Gives the application its own tasks back wherever a JDK pool shows them. Only {@code execute}
 * matters, because the pool hides other tasks in futures.
 */
final class JdkPoolAdvice extends ExecutorAdvice {
  private volatile boolean queuesWrappers;

  /** A handler that submits the task again does so through the bean, which wraps it again. */
  private record Unwrapping(RejectedExecutionHandler own, ThreadPoolExecutor bean)
      implements RejectedExecutionHandler {
    @Override
    public void rejectedExecution(Runnable task, ThreadPoolExecutor pool) {
      own.rejectedExecution(UnwrappedQueue.unwrap(task), bean);
    }
  }

  JdkPoolAdvice(DataSourceFencing fencing, String name) {
    super(fencing, name, /* replacesDecorator= */ false);
  }

  static boolean isFromJdk(Object object) {
    return object.getClass().getName().startsWith("java.");
  }

  @Override
  public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
    Object pool = requireNonNull(invocation.getThis());
    return switch (invocation.getMethod().getName()) {
      case "execute" -> execute(invocation, pool);
      case "remove" -> remove((ThreadPoolExecutor) pool, (Runnable) invocation.getArguments()[0]);
      case "getQueue" ->
          queuesWrappers
              ? new UnwrappedQueue(((ThreadPoolExecutor) pool).getQueue(), fencing)
              : invocation.proceed();
      case "getRejectedExecutionHandler" -> {
        Object handler = invocation.proceed();
        yield handler instanceof Unwrapping unwrapping ? unwrapping.own() : handler;
      }
      case "shutdownNow" -> {
        List<Runnable> tasks = new ArrayList<>(((ExecutorService) pool).shutdownNow());
        tasks.replaceAll(UnwrappedQueue::unwrap);
        yield tasks;
      }
      default -> super.invoke(invocation);
    };
  }

  private static boolean remove(ThreadPoolExecutor pool, Runnable task) {
    return pool.remove(task)
        || UnwrappedQueue.find(pool.getQueue(), task).map(pool::remove).orElse(false);
  }

  private @Nullable Object execute(MethodInvocation invocation, Object executor) throws Throwable {
    List<Grant> grants = Grants.toInherit(fencing);
    Object task = invocation.getArguments()[0];
    if (grants.isEmpty() || task == null) {
      return invocation.proceed();
    }
    // A future's wrapper has all that other code is likely to ask of it.
    boolean hasOwnClass =
        InheritedTask.mustStayUnwrapped(task, List.of()) && !(task instanceof Future);
    if (hasUnknownReaders(executor)) {
      if (hasOwnClass) {
        String reason = "its queue or its handler may need their class; if not, submit task::run";
        grants.forEach(grant -> fencing.reportUnfenced(grant, tasksLike(task), reason));
        return invocation.proceed();
      }
    } else if (executor.getClass() == ThreadPoolExecutor.class) {
      Object bean = ((ProxyMethodInvocation) invocation).getProxy();
      unwrapForUsers((ThreadPoolExecutor) executor, (ThreadPoolExecutor) bean);
      if (hasOwnClass) {
        fencing.warn(
            "the executor "
                + name
                + " queues a job's tasks in wrappers: use its queue only through the bean's getQueue()");
      }
    }
    return super.invoke(invocation);
  }

  /**
   * Nothing can unwrap a task for the application's own queue, or inside an unconfigurable pool.
   */
  private static boolean hasUnknownReaders(Object executor) {
    return executor instanceof ThreadPoolExecutor pool
        ? !isFromJdk(pool.getQueue())
        : executor.getClass().getSimpleName().equals("DelegatedExecutorService");
  }

  private void unwrapForUsers(ThreadPoolExecutor pool, ThreadPoolExecutor bean) {
    queuesWrappers = true;
    RejectedExecutionHandler handler = pool.getRejectedExecutionHandler();
    if (!isFromJdk(handler) && !(handler instanceof Unwrapping)) {
      pool.setRejectedExecutionHandler(new Unwrapping(handler, bean));
    }
  }
}
