package holdfast.internal;

import java.util.concurrent.atomic.AtomicLong;

/** Allows one warning a minute, however many calls meet the same problem. */
public final class Throttle {
  private static final long INTERVAL = 60 * Clock.SECOND;

  private final AtomicLong dueAt = new AtomicLong();

  /** Returns whether the caller is the one that should warn now. */
  public boolean isDue() {
    long due = dueAt.get();
    long now = Clock.now();
    return now >= due && dueAt.compareAndSet(due, now + INTERVAL);
  }
}
