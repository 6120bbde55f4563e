package holdfast.boot;

import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.core.task.TaskDecorator;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Removes cancelled tasks from a scheduler's queue if its policy asks for that. With any decorator,
 * Spring queues a wrapper of each future, so a cancelled future cannot remove itself.
 */
record PurgingDecorator(
    ThreadPoolTaskScheduler scheduler, TaskDecorator next, AtomicInteger tasksUntilPurge)
    implements TaskDecorator {
  @Override
  public Runnable decorate(Runnable task) {
    if (scheduler.getScheduledExecutor() instanceof ScheduledThreadPoolExecutor pool
        && pool.getRemoveOnCancelPolicy()
        && tasksUntilPurge.getAndDecrement() == 0) {
      pool.purge();
      // A purge reads the whole queue, so a longer queue is purged less often.
      tasksUntilPurge.set(pool.getQueue().size());
    }
    return next.decorate(task);
  }
}
