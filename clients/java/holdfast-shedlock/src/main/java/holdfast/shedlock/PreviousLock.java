package holdfast.shedlock;

import holdfast.BusyException;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.internal.Checks;
import holdfast.internal.CurrentGrants;
import holdfast.internal.DefaultClient;
import holdfast.internal.session.DefaultGrant;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.jspecify.annotations.Nullable;

/**
 * One run's lock from the provider that Holdfast replaces. It is taken as a gate, so that a refusal
 * releases the grant and refunds its period.
 *
 * <p>That provider's own writes are never fenced: it must be able to unlock after a loss.
 */
final class PreviousLock implements Gate {
  // The grant for which the thread is asking a previous provider.
  private static final ThreadLocal<@Nullable Grant> ASKING = new ThreadLocal<>();

  private final LockProvider provider;
  private final LockConfiguration configuration;
  private volatile Optional<SimpleLock> held = Optional.empty();

  PreviousLock(LockProvider provider, LockConfiguration configuration) {
    this.provider = provider;
    this.configuration = configuration;
  }

  /** Refuses a previous provider that leads back to the same lock, and so would skip every run. */
  static void refuseSecondRequest(HoldfastClient client, String name) {
    if (ASKING.get() instanceof DefaultGrant grant
        && client instanceof DefaultClient own
        && grant.isOf(own.sessions(), name)) {
      throw new InvalidException(
          "the old provider of job "
              + Checks.quote(name)
              + " uses a HoldfastLockProvider, so each job would take its lock twice: remove the bean, and holdfast.shedlock.keep-old-provider");
    }
  }

  @Override
  public void arm(Grant grant) {
    if (held.isEmpty()) { // an earlier attempt of this run may have taken it
      Grant outer = ASKING.get();
      ASKING.set(grant);
      try {
        held = CurrentGrants.unfenced(() -> provider.lock(configuration));
      } finally {
        ASKING.set(outer);
      }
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
