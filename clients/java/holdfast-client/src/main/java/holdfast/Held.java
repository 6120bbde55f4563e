package holdfast;

import java.time.Duration;
import java.util.function.Consumer;

/**
 * What a {@link Grant} and a {@link LockSet} have in common. Any thread may call any method.
 *
 * <p>A lock is lost when an operator revokes it, or when the client cannot renew it for 90% of the
 * TTL. A loss is final, and interrupts no thread.
 */
public interface Held extends AutoCloseable {
  /**
   * Throws if the work must stop. It reads the clock, and makes no network call.
   *
   * @throws LockLostException after a loss or a release
   */
  void check();

  /** Returns whether {@link #check} would succeed. */
  boolean isHeld();

  /** Returns the time for which the lock is certain to be held, or zero if it has ended. */
  Duration remaining();

  /** Waits until the lock ends. Returns true for a loss, and false for a release. */
  boolean awaitLoss() throws InterruptedException;

  /**
   * Waits for a loss. Returns false after the timeout, or if the lock is released. A holder that
   * waits here while its client is closing loses the lock at once.
   */
  boolean awaitLoss(Duration timeout) throws InterruptedException;

  /** Calls the listener once, on another thread, if the lock is lost or has been lost. */
  void onLost(Consumer<? super LockLostException> listener);

  /**
   * Releases the lock. Call it only after the work has stopped.
   *
   * <p>It may be repeated, succeeds after a loss, and works on an interrupted thread. If the
   * service does not answer within a third of the TTL, or 10 seconds, it continues in the
   * background.
   *
   * @throws InvalidException inside a job with {@code onceFor} or {@code retryFailed}, which
   *     succeeds only by returning
   */
  void release();

  /**
   * Like {@link #release}, but records a job's run as failed. With {@code onceFor} or {@code
   * retryFailed}, it waits while the lease lasts, and logs a warning if that was not confirmed.
   */
  void releaseAsFailed();

  /**
   * Calls {@link #release}, and then reports a loss.
   *
   * @throws LockLostException if the lock was lost before its release
   */
  @Override
  void close();
}
