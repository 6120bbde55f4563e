package holdfast.boot;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.internal.session.DefaultGrant;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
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
  private static final Duration COMMIT_TIME = Duration.ofHours(1);

  private final LockProvider provider;
  private final Map<String, KeptLock> keptLocks = new ConcurrentHashMap<>();

  TransactionalLockProvider(LockProvider provider) {
    this.provider = provider;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    KeptLock earlier = keptLocks.get(configuration.getName());
    if (earlier != null && earlier.reuse(configuration)) {
      return Optional.of(earlier);
    }
    if (!TransactionSynchronizationManager.isActualTransactionActive()
        || !TransactionSynchronizationManager.isSynchronizationActive()) {
      return provider.lock(configuration);
    }

    List<Grant> before = Grant.allCurrent();
    return provider
        .lock(configuration)
        .map(
            lock -> {
              KeptLock kept = new KeptLock(configuration, lock, grantsSince(before));
              TransactionSynchronizationManager.registerSynchronization(kept);
              keptLocks.put(configuration.getName(), kept);
              return kept;
            });
  }

  /** Returns the thread's grants that are not among these. */
  private static List<Grant> grantsSince(List<Grant> before) {
    Set<Grant> earlier = Set.copyOf(before);
    return Grant.allCurrent().stream().filter(each -> !earlier.contains(each)).toList();
  }

  private static void postponeExpiry(Grant grant, Duration limit) {
    if (grant instanceof DefaultGrant own && own.isKeptAlive()) {
      return;
    }
    try {
      grant.expireAfter(limit);
    } catch (LockLostException e) {
      // The client has logged the loss, and the gate decides about the job's writes.
    }
  }

  /** Unlocks when both the job and the transaction have ended. */
  private final class KeptLock implements SimpleLock, TransactionSynchronization {
    private final LockConfiguration configuration;
    private final Thread thread = Thread.currentThread();
    private final List<Grant> grants;
    private SimpleLock lock;
    private boolean jobEnded;
    private boolean transactionEnded;

    KeptLock(LockConfiguration configuration, SimpleLock lock, List<Grant> grants) {
      this.configuration = configuration;
      this.lock = lock;
      this.grants = grants;
    }

    /** A transaction that calls a job twice must not be kept out by its own first call. */
    synchronized boolean reuse(LockConfiguration next) {
      boolean reusable =
          jobEnded
              && thread.equals(Thread.currentThread())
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
      return extended.map(_ -> this);
    }

    @Override
    public synchronized void unlock() {
      jobEnded = true;
      if (transactionEnded) {
        lock.unlock();
        return;
      }
      // The job has ended in time, so its limit must not roll back a slower caller.
      Duration limit = configuration.getLockAtMostFor().plus(COMMIT_TIME);
      grants.forEach(grant -> postponeExpiry(grant, limit));
    }

    @Override
    public synchronized void afterCompletion(int status) {
      keptLocks.remove(configuration.getName(), this);
      transactionEnded = true;
      if (jobEnded) {
        lock.unlock();
      }
    }
  }
}
