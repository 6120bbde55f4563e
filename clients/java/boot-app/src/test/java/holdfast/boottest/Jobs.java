package holdfast.boottest;

import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.transaction.annotation.Transactional;

/** Jobs whose bodies the tests supply. */
class Jobs {
  @SchedulerLock(name = Shop.LOCK)
  public void locked(Runnable body) {
    body.run();
  }

  @SchedulerLock(name = Shop.LOCK)
  @Transactional
  public void lockedAndTransactional(Runnable body) {
    body.run();
  }

  @SchedulerLock(name = "unknown-to-the-database")
  public void withoutGuard(Runnable body) {
    body.run();
  }
}
