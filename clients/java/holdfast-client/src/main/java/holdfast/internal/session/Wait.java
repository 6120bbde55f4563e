package holdfast.internal.session;

import holdfast.internal.Clock;
import org.jspecify.annotations.Nullable;

/**
 * How long one call may wait, over all its attempts. Times are in nanoseconds.
 *
 * @param length the caller's wait, from 0 up to {@link Clock#FOREVER}
 * @param end when that wait ends
 * @param outage for a scheduler's job, the limit on its wait for the service
 */
record Wait(long length, long end, @Nullable Outage outage) {
  static Wait of(long length) {
    return new Wait(length, Clock.now() + length, null);
  }

  /** A scheduler's job skips a busy lock, but it may have no other chance to run. */
  static Wait ofJob(Outage outage) {
    return new Wait(0, Clock.now(), outage);
  }

  /** Returns whether the caller has given a limit other than zero. */
  boolean isExplicit() {
    return length != 0 && !isEndless();
  }

  boolean isEndless() {
    return length == Clock.FOREVER;
  }

  boolean waitsForPool() {
    return length != 0 || (outage != null && !outage.isAbandoned());
  }
}
