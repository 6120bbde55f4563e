package holdfast.boot;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Hides the thread's connections from the application's old provider. Under JPA, ShedLock's JDBC
 * provider would otherwise commit the caller's transaction, or fail to unlock on its closed
 * connection.
 */
record DetachedLockProvider(LockProvider provider) implements LockProvider {
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    return detached(() -> provider.lock(configuration));
  }

  private static Optional<SimpleLock> detached(Supplier<Optional<SimpleLock>> call) {
    Map<Object, Object> hidden = new HashMap<>(TransactionSynchronizationManager.getResourceMap());
    // The provider's transaction manager already suspends a synchronized connection.
    hidden
        .values()
        .removeIf(
            resource ->
                !(resource instanceof ConnectionHolder holder)
                    || holder.isSynchronizedWithTransaction());
    hidden.keySet().forEach(TransactionSynchronizationManager::unbindResource);
    try {
      return call.get().map(DetachedLock::new);
    } finally {
      hidden.forEach(
          (key, holder) -> {
            TransactionSynchronizationManager.unbindResourceIfPossible(key);
            TransactionSynchronizationManager.bindResource(key, holder);
          });
    }
  }

  private record DetachedLock(SimpleLock lock) implements SimpleLock {
    @Override
    public void unlock() {
      detached(
          () -> {
            lock.unlock();
            return Optional.empty();
          });
    }

    @Override
    public Optional<SimpleLock> extend(Duration atMost, Duration atLeast) {
      return detached(() -> lock.extend(atMost, atLeast));
    }
  }
}
