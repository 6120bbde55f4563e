package holdfast.shedlock;

import holdfast.BusyException;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.internal.CurrentGrants;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * One run's lock from the provider that Holdfast replaces. It is taken as a gate, so that a refusal
 * releases the grant and refunds its period.
 *
 * <p>That provider's own writes are never fenced: it must be able to unlock after a loss.
 */
final class PreviousLock implements Gate {
  private final LockProvider provider;
  private final LockConfiguration configuration;
  private volatile Optional<SimpleLock> held = Optional.empty();

  PreviousLock(LockProvider provider, LockConfiguration configuration) {
    this.provider = provider;
    this.configuration = configuration;
  }

  @Override
  public void arm(Grant grant) {
    if (held.isEmpty()) { // an earlier attempt of this run may have taken it
      held = CurrentGrants.unfenced(() -> provider.lock(configuration));
    }
    if (held.isEmpty()) {
      throw new BusyException("the previous provider's lock is held", grant.name(), null);
    }
  }

  boolean extend(Duration atMost, Duration atLeast) {
    held = CurrentGrants.unfenced(() -> held.flatMap(lock -> lock.extend(atMost, atLeast)));
    return held.isPresent();
  }

  void unlock() {
    Optional<SimpleLock> lock = held;
    held = Optional.empty();
    try (Grant.Scope scope = CurrentGrants.suspendFencing()) {
      lock.ifPresent(SimpleLock::unlock);
    }
  }
}
