package holdfast.boot;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Keeps a lock that is taken inside a transaction until that transaction ends, so that it covers
 * the commit. Spring may put a method's {@code @Transactional} around its {@code @SchedulerLock}.
 */
final class TransactionalLockProvider implements ExtensibleLockProvider {
  private final LockProvider provider;

  TransactionalLockProvider(LockProvider provider) {
    this.provider = provider;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    if (!TransactionSynchronizationManager.isActualTransactionActive()
        || !TransactionSynchronizationManager.isSynchronizationActive()) {
      return provider.lock(configuration);
    }
    for (var registered : TransactionSynchronizationManager.getSynchronizations()) {
      if (registered instanceof KeptLock kept && kept.reuse(configuration)) {
        return Optional.of(kept);
      }
    }
    return provider
        .lock(configuration)
        .map(
            lock -> {
              KeptLock kept = new KeptLock(configuration, lock);
              TransactionSynchronizationManager.registerSynchronization(kept);
              return kept;
            });
  }

  /** Unlocks when both the job and the transaction have ended. */
  private static final class KeptLock implements SimpleLock, TransactionSynchronization {
    private final LockConfiguration configuration;

    private SimpleLock lock;
    private boolean jobEnded;
    private boolean transactionEnded;

    KeptLock(LockConfiguration configuration, SimpleLock lock) {
      this.configuration = configuration;
      this.lock = lock;
    }

    /** A transaction that calls a job twice must not be kept out by its own first call. */
    synchronized boolean reuse(LockConfiguration next) {
      boolean reusable =
          jobEnded
              && next.getName().equals(configuration.getName())
              && !configuration.getLockAtLeastUntil().isAfter(ClockProvider.now())
              && extend(next.getLockAtMostFor(), next.getLockAtLeastFor()).isPresent();
      if (reusable) {
        jobEnded = false;
      }
      return reusable;
    }

    @Override
    public synchronized Optional<SimpleLock> extend(Duration atMost, Duration atLeast) {
      Optional<SimpleLock> extended = lock.extend(atMost, atLeast);
      lock = extended.orElse(lock);
      return extended.map(unused -> this);
    }

    @Override
    public synchronized void unlock() {
      jobEnded = true;
      if (transactionEnded) {
        lock.unlock();
      }
    }

    @Override
    public synchronized void afterCompletion(int status) {
      transactionEnded = true;
      if (jobEnded) {
        lock.unlock();
      }
    }
  }
}
