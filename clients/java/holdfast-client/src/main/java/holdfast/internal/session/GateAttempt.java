package holdfast.internal.session;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.internal.Clock;
import holdfast.internal.PoolActivity;
import holdfast.internal.PoolWait;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * One call of a gate by an acquire. The library's own gates use it to say what was in their way,
 * and {@link Acquisition} decides whether to try again.
 */
public final class GateAttempt {
  final Gate gate;
  final GateRetry retry;
  final long began = Clock.now();
  @Nullable Obstacle obstacle;

  /** Whether the pool has answered after the locks were released. */
  boolean answeredLate;

  private final Thread thread = Thread.currentThread();
  private final Wait wait;
  private final @Nullable PoolQueue pools;
  private final List<Hold> holds;
  private final long longestSilence;
  private @Nullable WrappedFailure wrapped;

  /** The failure of a library gate that the application's gate has called, with its own timeout. */
  private record WrappedFailure(
      HoldfastException error, @Nullable Obstacle obstacle, long timeout) {}

  /** Makes one request to an HTTP gate. */
  @FunctionalInterface
  public interface HttpCall {
    /** Arms the gate, or throws. */
    void run(GateAttempt attempt) throws InterruptedException;
  }

  GateAttempt(
      Gate gate,
      GateRetry retry,
      Wait wait,
      @Nullable PoolQueue pools,
      List<Hold> holds,
      long longestSilence) {
    this.gate = gate;
    this.retry = retry;
    this.wait = wait;
    this.pools = pools;
    this.holds = holds;
    this.longestSilence = longestSilence;
  }

  /**
   * Returns the attempt, or null if the application has called the gate. Its wrapper may have a
   * fallback, and so must get an error at once.
   */
  @SuppressWarnings("ReferenceEquality")
  public static @Nullable GateAttempt find(Grant grant, Gate gate) {
    GateAttempt attempt = onThisThread(grant);
    return attempt != null && attempt.gate == gate ? attempt : null;
  }

  private static @Nullable GateAttempt onThisThread(Grant grant) {
    GateAttempt attempt = grant instanceof DefaultGrant own ? own.attempt : null;
    return attempt != null && attempt.thread == Thread.currentThread() ? attempt : null;
  }

  /**
   * Classifies the error of a database's gate that the application has called, in case its wrapper
   * passes that error on to an acquire.
   *
   * @param hasPoolLimit whether the user has limited the gate's wait for a connection
   */
  public static void wrappedDatabaseFailed(
      Grant grant, HoldfastException error, boolean hasPoolLimit) {
    boolean isFull = !hasPoolLimit && error.getCause() instanceof PoolWait.Expired;
    Obstacle obstacle = isFull ? Obstacle.POOL_FULL : Obstacle.ofDatabase(error);
    noteWrapped(grant, new WrappedFailure(error, obstacle, Clock.FOREVER));
  }

  private static void noteWrapped(Grant grant, WrappedFailure failure) {
    GateAttempt attempt = onThisThread(grant);
    if (attempt != null) {
      attempt.wrapped = failure;
    }
  }

  /** Arms an HTTP gate that the application has called, as an acquire without a wait would. */
  public static void armDirectly(Grant grant, Gate gate, HttpCall call)
      throws InterruptedException {
    Wait none = Wait.of(0);
    GateRetry retry = new GateRetry(none, Clock.now(), /* candidate= */ false);
    GateAttempt outer = onThisThread(grant); // of an application's gate that wraps this one
    long silence = outer == null ? retry.longestSilence(0) : outer.longestSilence;
    while (true) {
      GateAttempt attempt = new GateAttempt(gate, retry, none, null, List.of(), silence);
      try {
        call.run(attempt);
        return;
      } catch (HoldfastException e) {
        noteWrapped(grant, new WrappedFailure(e, attempt.obstacle, retry.timeout()));
        Clock.sleep(attempt.decide(e, /* canRefund= */ false).pause());
      }
    }
  }

  /** Returns how to go on after the gate's error, or throws that error. */
  GateRetry.Decision decide(HoldfastException error, boolean canRefund) {
    if (obstacle == null && wait.isExplicit()) {
      classifyApplicationsError(error);
    }
    if (obstacle == null) {
      throw error;
    }
    long now = Clock.now();
    boolean isFirstSilence =
        obstacle == Obstacle.UNREACHABLE && retry.noteFirstSilence(now - began, longestSilence);
    boolean contended =
        !isFirstSilence
            && holds.stream()
                .anyMatch(hold -> hold.wasQueued || hold.session.lease.isContended(hold));
    GateRetry.Decision decision = retry.decide(obstacle, began, now, canRefund, contended);
    if (decision.action() == GateRetry.Action.FAIL) {
      throw error;
    }
    return decision;
  }

  @SuppressWarnings("ReferenceEquality")
  private void classifyApplicationsError(HoldfastException error) {
    WrappedFailure failure = wrapped;
    if (failure != null && failure.error() == error) {
      obstacle = failure.obstacle();
      retry.setTimeout(failure.timeout());
    } else if (error.kind().equals("undrained")) {
      obstacle = Obstacle.DATABASE_UNDRAINED;
    }
  }

  /** Notes that the error which the gate is about to throw is temporary. */
  public void blockedBy(Obstacle reason) {
    obstacle = reason;
  }

  /** Classifies the error that a database's gate is about to throw. */
  public void databaseFailed(HoldfastException error) {
    if (obstacle == null) {
      obstacle = Obstacle.ofDatabase(error);
    }
  }

  /** Returns the nanoseconds that a request may take, given the gate's own timeout. */
  public long httpLimit(@Nullable Duration timeout) {
    retry.setTimeout(timeout == null ? Clock.FOREVER : timeout.toNanos());
    return retry.httpLimit(began, longestSilence);
  }

  /** Returns whether the locks were released while the gate waited for a connection. */
  public boolean hasReleasedLocks() {
    return holds.stream().anyMatch(hold -> hold.release.isStarted());
  }

  /** Gets a connection within the call's wait, or within the default limit if it has none. */
  public Connection borrow(PoolActivity pool, PoolWait.Source source) throws SQLException {
    if (pools == null || !wait.waitsForPool()) {
      return PoolWait.borrow(source, PoolWait.DEFAULT_LIMIT);
    }
    long end = Math.min(retry.deadline(Obstacle.POOL_FULL, began), began + GateRetry.POOL_WAIT);
    return pools.borrow(this, holds, pool, source, end);
  }

  /** Like {@link #borrow}, but only the pool's own timeout ends the attempt. */
  public Connection borrowWithoutLimit(PoolActivity pool, PoolWait.Source source)
      throws SQLException {
    if (pools == null || !wait.waitsForPool()) {
      return source.get();
    }
    return pools.borrowWithoutLimit(this, holds, pool, source);
  }
}
