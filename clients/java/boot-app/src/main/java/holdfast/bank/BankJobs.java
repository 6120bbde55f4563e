package holdfast.bank;

import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.scheduling.annotation.Async;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** Jobs and a helper, whose bodies the scenarios supply. */
@Component
public class BankJobs {
  /** Runs under the lock "interest". */
  @SchedulerLock(name = "interest")
  public void interest(Runnable body) {
    body.run();
  }

  /** Runs under the lock "interest", in a transaction. */
  @SchedulerLock(name = "interest")
  @Transactional
  public void interestInTransaction(Runnable body) {
    body.run();
  }

  /** Runs under the lock "fees". */
  @SchedulerLock(name = "fees")
  public void fees(Runnable body) {
    body.run();
  }

  /** Runs on Boot's executor, in a transaction. */
  @Async
  @Transactional
  public CompletableFuture<Boolean> help(Runnable body) {
    body.run();
    return CompletableFuture.completedFuture(true);
  }
}
