package holdfast.internal;

import java.util.concurrent.ThreadLocalRandom;

/** Growing pauses between attempts, with jitter. */
public final class Backoff {
  private static final long FIRST = 20 * Clock.MILLISECOND;

  private Backoff() {}

  /** Returns the pause in nanoseconds after a number of failures in a row, from 1. */
  public static long after(int failures, long longest) {
    return after(failures, FIRST, longest);
  }

  /** Like {@link #after(int, long)}, with another first pause. */
  public static long after(int failures, long first, long longest) {
    long pause = Math.min(first << Math.min(Math.max(failures - 1, 0), 20), longest);
    return pause / 2 + ThreadLocalRandom.current().nextLong(pause / 2 + 1);
  }
}
