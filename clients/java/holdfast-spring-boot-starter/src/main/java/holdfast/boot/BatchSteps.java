package holdfast.boot;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.internal.CurrentGrants;
import java.lang.reflect.Method;
import java.sql.SQLException;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.MethodInvoker;
import org.springframework.util.ReflectionUtils;

/**
 * Ends a Spring Batch step whose lock is lost, and has the job repository record it as failed at
 * its last committed chunk. The repository's writes are not fenced, or no restart would be
 * possible.
 *
 * <p>Batch 5 and 6 have the same public methods in different packages, so they are called by name.
 */
final class BatchSteps implements MethodInterceptor {
  private static final String CONTEXTS =
      "org.springframework.batch.core.scope.context.StepSynchronizationManager";
  private static final int MAX_REFUSALS = 100;

  private final Object repository;
  private final Method currentContext;
  private final Map<Object, Progress> steps = Collections.synchronizedMap(new WeakHashMap<>());

  private static final class Progress {
    final AtomicInteger refusals = new AtomicInteger();
    volatile Object committed;

    Progress(Object position) {
      committed = position;
    }
  }

  /** Leaves a loop that skips every exception, and does not look for a request to stop. */
  private static final class StepAbortedError extends Error {
    private static final long serialVersionUID = 1L;

    StepAbortedError(SQLException refusal) {
      super("the step has lost its lock, and keeps skipping that error: " + refusal.getMessage());
    }
  }

  BatchSteps(Object repository, ClassLoader loader) {
    this.repository = repository;
    currentContext =
        ClassUtils.getMethod(ClassUtils.resolveClassName(CONTEXTS, loader), "getContext");
  }

  /** Stops this thread's step, which might otherwise skip or retry the refusal. */
  void stopCurrent(SQLException refusal) {
    Object context = ReflectionUtils.invokeMethod(currentContext, null);
    if (context == null) {
      return;
    }
    Object step = get(context, "getStepExecution");
    Progress progress = steps.get(step);
    if (progress == null || !isRunning(step)) {
      return;
    }
    int refusals = progress.refusals.incrementAndGet();
    if (refusals == 1) {
      call(step, "addFailureException", refusal);
      call(step, "setTerminateOnly");
    } else if (refusals > MAX_REFUSALS) {
      throw new StepAbortedError(refusal);
    }
  }

  @Override
  public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
    Method method = invocation.getMethod();
    boolean tracked =
        !CurrentGrants.fencing().isEmpty()
            && method.getName().startsWith("update")
            && method.getParameterCount() == 1
            && method.getParameterTypes()[0].getSimpleName().equals("StepExecution");
    try (Grant.Scope scope = CurrentGrants.suspendFencing()) {
      return tracked ? update(invocation, invocation.getArguments()[0]) : invocation.proceed();
    }
  }

  private @Nullable Object update(MethodInvocation invocation, Object step) throws Throwable {
    Progress progress = steps.computeIfAbsent(step, key -> new Progress(positionOf(key)));
    boolean refused = progress.refusals.get() > 0;
    if (refused) {
      // The reader is ahead of what was written, and Batch 6 would save its position.
      call(step, "setExecutionContext", copy(progress.committed));
    }
    if (invocation.getMethod().getName().equals("updateExecutionContext")) {
      Object result = invocation.proceed();
      Object position = positionOf(step);
      afterCommit(() -> progress.committed = position);
      return result;
    }
    if (!isRunning(step)) {
      steps.remove(step);
      if (refused) {
        markFailed(step);
      }
    }
    return invocation.proceed();
  }

  private void markFailed(Object step) {
    BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(step);
    if (!get(step, "getStatus").toString().equals("FAILED")) {
      properties.setPropertyValue("status", "FAILED");
      properties.setPropertyValue("exitStatus", "FAILED");
    }
    // A refused commit has rolled back an update that Batch 6 still counts in the version.
    Object instance = get(get(step, "getJobExecution"), "getJobInstance");
    Object stored = call(repository, "getLastStepExecution", instance, get(step, "getStepName"));
    if (stored != null && get(stored, "getId").equals(get(step, "getId")) && isRunning(stored)) {
      properties.setPropertyValue("version", call(stored, "getVersion"));
    }
  }

  private static void afterCommit(Runnable action) {
    if (!TransactionSynchronizationManager.isSynchronizationActive()) {
      action.run();
      return;
    }
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            action.run();
          }
        });
  }

  private static boolean isRunning(Object step) {
    return (Boolean) get(get(step, "getStatus"), "isRunning");
  }

  private static Object positionOf(Object step) {
    return copy(get(step, "getExecutionContext"));
  }

  private static Object copy(Object context) {
    Class<?> type = context.getClass();
    return BeanUtils.instantiateClass(
        requireNonNull(ClassUtils.getConstructorIfAvailable(type, type)), context);
  }

  private static Object get(Object target, String method) {
    return requireNonNull(call(target, method));
  }

  private static @Nullable Object call(Object target, String method, Object... arguments) {
    var invoker = new MethodInvoker();
    invoker.setTargetObject(target);
    invoker.setTargetMethod(method);
    invoker.setArguments(arguments);
    try {
      invoker.prepare();
      return invoker.invoke();
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException("cannot call Spring Batch's " + method, e);
    }
  }
}
