package holdfast.shedlock;

import static java.util.Objects.requireNonNull;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockOptions;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * A ShedLock provider whose locks have fencing tokens. A job's grant is {@linkplain Grant#current
 * current} on its thread, so {@code FencedTransactions} fences its transactions.
 *
 * <pre>{@code
 * @Bean
 * LockProvider lockProvider(FencedTransactions fencing) {
 *   return new HoldfastLockProvider(HoldfastClient.builder(), name -> List.of(fencing.gate()));
 * }
 * }</pre>
 *
 * <p>A job that outlasts {@code lockAtMostFor} loses its grant. The lock of a dead process is freed
 * after the client's TTL instead, but not before {@code lockAtLeastFor} has passed.
 */
public final class HoldfastLockProvider implements ExtensibleLockProvider, AutoCloseable {
  private final HoldfastClient client;
  private final boolean ownsClient;
  private final Function<String, ? extends List<? extends Gate>> gates;

  /** Creates a provider that arms no gates. Its jobs are fenced only where they pass the token. */
  public HoldfastLockProvider(HoldfastClient client) {
    this(client, name -> List.of());
  }

  /**
   * Creates a provider that arms gates before each job. The caller closes the client.
   *
   * @param gates returns the gates for a lock's name
   */
  public HoldfastLockProvider(
      HoldfastClient client, Function<String, ? extends List<? extends Gate>> gates) {
    this(client, gates, false);
  }

  /**
   * Creates a provider with a client of its own, which {@link #close} closes.
   *
   * @param gates returns the gates for a lock's name
   * @throws InvalidException if a setting or a credential file is wrong
   */
  public HoldfastLockProvider(
      HoldfastClient.Builder settings, Function<String, ? extends List<? extends Gate>> gates) {
    this(settings.build(), gates, true);
  }

  private HoldfastLockProvider(
      HoldfastClient client,
      Function<String, ? extends List<? extends Gate>> gates,
      boolean ownsClient) {
    this.client = requireNonNull(client, "client");
    this.gates = requireNonNull(gates, "gates");
    this.ownsClient = ownsClient;
  }

  /** Closes the client if this provider has built it. Spring calls this when its context ends. */
  @Override
  public void close() {
    if (ownsClient) {
      client.close();
    }
  }

  /**
   * Tries the lock, without waiting.
   *
   * @return nothing if the lock is held, or closed by {@code lockAtLeastFor}
   * @throws HoldfastException if the service cannot be reached, or a gate cannot be armed
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    Optional<Grant> acquired;
    try {
      acquired = client.tryAcquire(configuration.getName(), optionsFor(configuration));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new LockException("interrupted while acquiring " + configuration.getName(), e);
    }
    return acquired.isPresent() ? start(acquired.get(), configuration) : Optional.empty();
  }

  private LockOptions optionsFor(LockConfiguration configuration) {
    String name = configuration.getName();
    List<? extends Gate> toArm = requireNonNull(gates.apply(name), () -> "the gates of " + name);
    LockOptions options = LockOptions.noWait().arm(toArm);
    Duration minimum = configuration.getLockAtLeastFor();
    if (minimum.isZero() || minimum.isNegative()) {
      return options;
    }
    // The service closes the lock for nine tenths of a period, even if this process dies.
    return options.oncePer(minimum.multipliedBy(10).dividedBy(9).plusMillis(1));
  }

  private static Optional<SimpleLock> start(Grant grant, LockConfiguration configuration) {
    Grant.Scope scope = null;
    try {
      grant.expireAfter(configuration.getLockAtMostFor());
      scope = grant.makeCurrent();
      return Optional.of(new JobLock(grant, scope, Duration.ZERO));
    } catch (RuntimeException | Error e) {
      if (scope != null) {
        scope.close();
      }
      grant.release();
      throw e;
    }
  }

  /** A job's lock until it is unlocked or extended. Either may happen on another thread. */
  private static final class JobLock implements SimpleLock {
    private final Grant grant;
    private final Grant.Scope scope;
    private final long createdNanos = System.nanoTime();

    // A period cannot be made longer, so the minimum of an extension delays the release.
    private final Duration minimumHold;

    private volatile boolean valid = true;

    JobLock(Grant grant, Grant.Scope scope, Duration minimumHold) {
      this.grant = grant;
      this.scope = scope;
      this.minimumHold = minimumHold;
    }

    /** A loss is only logged, by the client: throwing here would replace the job's own error. */
    @Override
    public void unlock() {
      requireValid();
      valid = false;
      scope.close();
      Duration remaining =
          minimumHold.isZero() // nothing is allocated then, so a full heap cannot stop the release
              ? minimumHold
              : minimumHold.minusNanos(System.nanoTime() - createdNanos);
      if (remaining.isNegative() || remaining.isZero()) {
        grant.release();
      } else {
        grant.releaseAfter(remaining);
      }
    }

    /**
     * A lock that cannot be extended stays valid, unlike in ShedLock's {@code AbstractSimpleLock}.
     * ShedLock unlocks it after the job, and only that ends the lost grant's time on the thread.
     */
    @Override
    public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      requireValid();
      var limits =
          new LockConfiguration(Instant.now(), grant.name(), lockAtMostFor, lockAtLeastFor);
      try {
        grant.expireAfter(limits.getLockAtMostFor());
      } catch (LockLostException e) {
        return Optional.empty();
      }
      valid = false;
      return Optional.of(new JobLock(grant, scope, limits.getLockAtLeastFor()));
    }

    private void requireValid() {
      if (!valid) {
        throw new IllegalStateException("lock " + grant.name() + " was unlocked or extended");
      }
    }
  }
}
