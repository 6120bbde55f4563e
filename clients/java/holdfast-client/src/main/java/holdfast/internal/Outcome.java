package holdfast.internal;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;

/**
 * A value that is set once. It takes no lock, so a stalled caller cannot block the client's
 * threads. Unlike a CompletableFuture, it runs no unrelated tasks on a waiting pool thread.
 *
 * @param <T> the value
 */
public final class Outcome<T> {
  // Parking does not count suspend, so a long wait reads the clock again at this interval.
  private static final long LONGEST_PARK = 10 * Clock.SECOND;

  private final AtomicReference<@Nullable T> value = new AtomicReference<>();
  private final Queue<Runnable> listeners = new ConcurrentLinkedQueue<>();

  /** Returns the value, or null if it is not set. */
  public @Nullable T get() {
    return value.get();
  }

  /** Returns whether the value is set. */
  public boolean isSet() {
    return value.get() != null;
  }

  /** Sets the value and runs the listeners. Returns false if it was already set. */
  public boolean set(T result) {
    if (!value.compareAndSet(null, result)) {
      return false;
    }
    runListeners();
    return true;
  }

  /**
   * Runs a listener once the value is set, possibly at once. It must not block. Its errors are
   * ignored, so work that must not be skipped has to be a {@link Retries.Step}.
   */
  public void onSet(Runnable listener) {
    listeners.add(listener);
    if (isSet()) {
      runListeners();
    }
  }

  /** Removes a listener that has not run. */
  public void remove(Runnable listener) {
    listeners.remove(listener);
  }

  /** Waits up to a number of nanoseconds, and returns the value or null. */
  public @Nullable T await(long timeout) throws InterruptedException {
    if (isSet()) {
      return get();
    }
    long deadline = Clock.now() + timeout;
    Thread thread = Thread.currentThread();
    Runnable wake = () -> LockSupport.unpark(thread);
    onSet(wake);
    try {
      for (long left = timeout; !isSet() && left > 0; left = deadline - Clock.now()) {
        if (Thread.interrupted()) {
          throw new InterruptedException();
        }
        LockSupport.parkNanos(this, Math.min(left, LONGEST_PARK));
      }
      return get();
    } finally {
      remove(wake);
    }
  }

  /** Like {@link #await}, but an interrupt is kept for later. */
  public @Nullable T awaitUninterruptibly(long timeout) {
    long deadline = Clock.now() + timeout;
    boolean interrupted = false;
    try {
      while (true) {
        try {
          return await(deadline - Clock.now());
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  private void runListeners() {
    for (Runnable listener = listeners.poll(); listener != null; listener = listeners.poll()) {
      try {
        listener.run();
      } catch (Throwable t) {
        // The other listeners must still run.
      }
    }
  }
}
