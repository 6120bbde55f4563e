package holdfast.shedlock;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.web.WebRequests;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.function.BooleanSupplier;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.jspecify.annotations.Nullable;

/** A job's lock until it is unlocked or extended. Either may happen on another thread. */
final class JobLock implements SimpleLock {
  private final Grant grant;
  private final JobLimit limit;
  private final @Nullable PreviousLock previous;
  private final Instant periodEnd;

  // A period cannot be changed, so the minimum of an extension delays the release.
  private volatile long minimumNanos;
  private volatile long extendedAt;

  private volatile Grant.Scope scope;
  private volatile boolean valid = true;

  private JobLock(
      Grant grant,
      JobLimit limit,
      @Nullable PreviousLock previous,
      Grant.Scope scope,
      Instant periodEnd) {
    this.grant = grant;
    this.limit = limit;
    this.previous = previous;
    this.scope = scope;
    this.periodEnd = periodEnd;
  }

  /** Makes the grant current. If that fails, the grant is released. */
  static Optional<SimpleLock> start(
      Grant grant,
      @Nullable PreviousLock previous,
      LockConfiguration limits,
      BooleanSupplier keepAlive) {
    Grant.Scope scope = null;
    try {
      JobLimit limit = new JobLimit(grant, keepAlive.getAsBoolean());
      limit.set(limits.getLockAtMostFor());
      scope = grant.makeCurrent();
      WebRequests.closeAfterRequest(scope);
      return Optional.of(
          new JobLock(
              grant, limit, previous, scope, Instant.now().plus(limits.getLockAtLeastFor())));
    } catch (RuntimeException | Error e) {
      if (scope != null) {
        scope.close();
      }
      grant.release();
      throw e;
    }
  }

  /** Takes the grant from its thread, and returns a task that runs under it. */
  Runnable handOver(Runnable work) {
    requireValid();
    scope.close();
    return () -> {
      try (Grant.Scope bound = grant.makeCurrent()) {
        scope = bound;
        work.run();
      }
    };
  }

  /** A loss is only logged, by the client: throwing here would replace the job's own error. */
  @Override
  public void unlock() {
    requireValid();
    valid = false;
    scope.close();
    long remaining = minimumNanos == 0 ? 0 : minimumNanos - (System.nanoTime() - extendedAt);
    if (remaining <= 0) {
      grant.release(); // nothing is allocated, so a full heap cannot stop it
    } else {
      grant.releaseAfter(Duration.ofNanos(remaining));
    }
    if (previous != null) {
      previous.unlock();
    }
  }

  /**
   * A lock that cannot be extended stays valid, unlike in ShedLock's {@code AbstractSimpleLock}.
   * ShedLock unlocks it after the job, and only that ends the lost grant's time on the thread.
   */
  @Override
  public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
    requireValid();
    var limits = new LockConfiguration(Instant.now(), grant.name(), lockAtMostFor, lockAtLeastFor);
    if (previous != null && !previous.extend(lockAtMostFor, lockAtLeastFor)) {
      return Optional.empty();
    }
    try {
      limit.set(limits.getLockAtMostFor());
    } catch (LockLostException e) {
      return Optional.empty();
    }
    if (limits.getLockAtLeastUntil().isBefore(periodEnd) && grant instanceof DefaultGrant own) {
      own.endPeriod();
    }
    valid = false;
    JobLock extended = new JobLock(grant, limit, previous, scope, periodEnd);
    extended.minimumNanos = lockAtLeastFor.toNanos();
    extended.extendedAt = System.nanoTime();
    return Optional.of(extended);
  }

  private void requireValid() {
    if (!valid) {
      throw new IllegalStateException("lock " + grant.name() + " was unlocked or extended");
    }
  }
}
