package holdfast.boot;

import holdfast.internal.spring.Grants;
import java.util.concurrent.PriorityBlockingQueue;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.core.task.TaskDecorator;
import org.springframework.core.task.TaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/**
 * Makes Spring's executors and schedulers pass locks to their tasks, and forget them afterwards.
 */
final class ExecutorBeans {
  private static final String PROPERTY = "taskDecorator";

  private ExecutorBeans() {}

  /** Returns false if the bean accepts a decorator, but adding one could break it. */
  static boolean decorate(Object bean) {
    if (!(bean instanceof TaskExecutor)) {
      return true;
    }
    var properties = PropertyAccessorFactory.forBeanPropertyAccess(bean);
    if (!properties.isWritableProperty(PROPERTY)) {
      return true;
    }
    // The application's own decorator must stay, and the property has no getter.
    var fields = PropertyAccessorFactory.forDirectFieldAccess(bean);
    if (AopUtils.isAopProxy(bean) || !fields.isReadableProperty(PROPERTY) || comparesTasks(bean)) {
      return false;
    }
    TaskDecorator own = (TaskDecorator) fields.getPropertyValue(PROPERTY);
    TaskDecorator both =
        task ->
            Grants.passTo(task, own == null ? task : own.decorate(task), role -> Grants.INHERITED);
    properties.setPropertyValue(PROPERTY, both);
    return true;
  }

  private static boolean comparesTasks(Object bean) {
    try {
      return bean instanceof ThreadPoolTaskExecutor pool
          && pool.getThreadPoolExecutor().getQueue() instanceof PriorityBlockingQueue;
    } catch (IllegalStateException e) {
      return false; // it is not initialized yet
    }
  }
}
