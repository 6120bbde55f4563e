package holdfast;

import holdfast.internal.Clock;
import java.time.Duration;
import java.util.EnumMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** Decides how long an HTTP gate is retried. Times are nanoseconds since the first attempt. */
final class GateRetry {
  static final long DEFAULT_WAIT = 60 * Clock.SECOND;

  /** A temporary reason why a gate is not armed. */
  enum Obstacle {
    UNDRAINED,
    UNREACHABLE
  }

  private final long wait;
  private final @Nullable Duration timeout;
  // Each obstacle gets its own minute, because a restarted proxy is first unreachable and then
  // undrained.
  private final Map<Obstacle, Long> since = new EnumMap<>(Obstacle.class);

  /** Takes the rest of the caller's wait, up to {@link Clock#FOREVER}, and the gate's own limit. */
  GateRetry(long wait, @Nullable Duration timeout) {
    this.wait = wait;
    this.timeout = timeout;
  }

  /** Notes the obstacle of an attempt, and returns when to give up. */
  long deadline(Obstacle obstacle, long began) {
    boolean undrained = obstacle == Obstacle.UNDRAINED;
    if (timeout != null) {
      return undrained ? timeout.toNanos() : Math.min(timeout.toNanos(), wait);
    }
    long byDefault = since.computeIfAbsent(obstacle, unused -> began) + DEFAULT_WAIT;
    if (wait == Clock.FOREVER) {
      return byDefault;
    }
    return undrained ? Math.max(byDefault, wait) : wait;
  }
}
