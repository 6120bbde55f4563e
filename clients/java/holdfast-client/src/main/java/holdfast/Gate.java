package holdfast;

/**
 * Guards a resource against earlier holders of a lock. The client calls both methods on the thread
 * that acquires the lock.
 *
 * @see LockOptions#arm
 */
@FunctionalInterface
public interface Gate {
  /**
   * Makes the resource refuse older tokens from now on. If this throws, the client releases the
   * lock, refunds its period or key, and passes the exception on. One acquire may call it again,
   * with a newer grant, after another of its gates has failed. An acquire with an explicit wait
   * also calls it again after an "undrained" refusal, or if it has passed on a temporary error of
   * one of this library's gates.
   */
  void arm(Grant grant) throws InterruptedException;

  /** Runs before the lock is requested, and may throw to refuse the request. */
  default void beforeAcquire(String lock) {}
}
