package holdfast.boot;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ThreadPoolExecutor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * Gives the application the tasks of its own classes back wherever a JDK pool shows them. Only
 * {@code execute} matters, because the pool hides other tasks in futures.
 */
final class JdkPoolAdvice extends ExecutorAdvice {
  private final BareTasks bare = new BareTasks();
  private volatile boolean queuesWrappers;
  private volatile boolean gaveRawQueue;

  /** A handler that submits the task again does so through the bean, which wraps it again. */
  private record Unwrapping(RejectedExecutionHandler own, ThreadPoolExecutor bean, BareTasks bare)
      implements RejectedExecutionHandler {
    @Override
    public void rejectedExecution(Runnable task, ThreadPoolExecutor pool) {
      own.rejectedExecution(bare.handOut(task), bean);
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
    String method = invocation.getMethod().getName();
    Object[] arguments = invocation.getArguments();
    if ((method.equals("execute") || method.equals("submit"))
        && arguments[0] instanceof Runnable task) {
      arguments[0] = bare.takeBack(task);
    }
    return switch (method) {
      case "execute" -> execute(invocation, pool);
      case "remove" -> remove((ThreadPoolExecutor) pool, (Runnable) arguments[0]);
      case "getQueue" -> getQueue((ThreadPoolExecutor) pool);
      case "getRejectedExecutionHandler" -> {
        Object handler = invocation.proceed();
        yield handler instanceof Unwrapping unwrapping ? unwrapping.own() : handler;
      }
      case "shutdownNow" -> {
        List<Runnable> tasks = new ArrayList<>(((ExecutorService) pool).shutdownNow());
        tasks.replaceAll(bare::handOut);
        yield tasks;
      }
      default -> super.invoke(invocation);
    };
  }

  private BlockingQueue<Runnable> getQueue(ThreadPoolExecutor pool) {
    if (canUnwrap(pool) && !fencing.bindings().isEmpty()) {
      queuesWrappers = true; // the job may add its tasks directly
    }
    if (queuesWrappers) {
      return new UnwrappedQueue(pool.getQueue(), fencing, bare);
    }
    gaveRawQueue = true;
    return pool.getQueue();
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
    boolean hasOwnClass = BareTasks.hasOwnClass(task);
    if (hasUnknownReaders(executor)) {
      if (hasOwnClass) {
        String reason = "its queue or its handler may need their class; if not, submit task::run";
        grants.forEach(grant -> fencing.reportUnfenced(grant, tasksLike(task), reason));
        return invocation.proceed();
      }
    } else if (executor instanceof ThreadPoolExecutor pool && canUnwrap(pool)) {
      Object bean = ((ProxyMethodInvocation) invocation).getProxy();
      unwrapForUsers(pool, (ThreadPoolExecutor) bean);
      boolean mayUseRawQueue = gaveRawQueue || !isFromJdk(pool.getRejectedExecutionHandler());
      if (hasOwnClass && mayUseRawQueue) {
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

  /** A scheduled pool queues only its own futures. */
  private static boolean canUnwrap(ThreadPoolExecutor pool) {
    return pool.getClass() == ThreadPoolExecutor.class && isFromJdk(pool.getQueue());
  }

  private void unwrapForUsers(ThreadPoolExecutor pool, ThreadPoolExecutor bean) {
    queuesWrappers = true;
    RejectedExecutionHandler handler = pool.getRejectedExecutionHandler();
    if (!isFromJdk(handler) && !(handler instanceof Unwrapping)) {
      pool.setRejectedExecutionHandler(new Unwrapping(handler, bean, bare));
    }
  }
}
