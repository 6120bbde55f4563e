package holdfast.internal.session;

import holdfast.internal.Outcome;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentNavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Limits the waits that a session sends to the service. The others queue here, in order, and sleep
 * until something concerns them. Thousands of virtual threads that poll a semaphore can use up
 * their carriers, because each timeout scans its queue.
 */
final class WaitPermits {
  private final Semaphore free; // nobody blocks on it
  private final AtomicLong numbers = new AtomicLong();
  private final ConcurrentNavigableMap<Long, Outcome<Boolean>> queue =
      new ConcurrentSkipListMap<>();
  private volatile boolean closed;

  WaitPermits(int permits) {
    free = new Semaphore(permits);
  }

  /**
   * Waits up to a number of nanoseconds, and returns whether the caller has a permit.
   *
   * @param ends events that end the wait, as {@link #close} does
   */
  boolean take(long timeout, List<? extends Outcome<?>> ends) throws InterruptedException {
    if (queue.isEmpty() && free.tryAcquire()) {
      return true;
    }
    Long number = numbers.getAndIncrement();
    Outcome<Boolean> turn = new Outcome<>();
    Runnable wake = () -> turn.set(false);
    boolean taken = false;
    try {
      queue.put(number, turn);
      ends.forEach(end -> end.onSet(wake));
      dispatch();
      taken = !closed && Boolean.TRUE.equals(turn.await(timeout));
      return taken;
    } finally {
      wake.run();
      if (!taken && Boolean.TRUE.equals(turn.get())) {
        release(); // it came too late
      }
      queue.remove(number);
      ends.forEach(end -> end.remove(wake));
    }
  }

  /** Returns a permit. It never throws, so that its caller cannot lose a grant. */
  void release() {
    free.release();
    try {
      dispatch();
    } catch (OutOfMemoryError e) {
      // The next release passes both permits on.
    }
  }

  /** Ends all waits, now and later. */
  void close() {
    closed = true;
    queue.values().forEach(turn -> turn.set(false));
  }

  private void dispatch() {
    while (!queue.isEmpty() && free.tryAcquire()) {
      boolean passed = false;
      try {
        Map.Entry<Long, Outcome<Boolean>> first = queue.firstEntry();
        if (first != null) {
          passed = first.getValue().set(true);
          queue.remove(first.getKey());
        }
      } finally {
        if (!passed) {
          free.release();
        }
      }
    }
  }
}
