package holdfast.internal.session;

import holdfast.internal.Backoff;
import holdfast.internal.Clock;
import holdfast.internal.PoolWait;
import java.util.EnumMap;
import java.util.Map;

/**
 * Decides what follows each failed attempt to arm one gate. It reads no clock, and its times are in
 * nanoseconds. The cases are in clients/conformance/testdata/retry-pauses.json.
 */
final class GateRetry {
  /** How long a full pool is waited for in one attempt, and in all without an explicit wait. */
  static final long POOL_WAIT = 30 * Clock.SECOND;

  private static final long HTTP_WAIT = 60 * Clock.SECOND;
  private static final long HTTP_SILENCE = 15 * Clock.SECOND;
  private static final long SHORTEST_HTTP_ATTEMPT = 2 * Clock.SECOND;
  private static final long PAUSE = 200 * Clock.MILLISECOND;
  private static final long LONGEST_PAUSE = 2 * Clock.SECOND;
  private static final int PAUSES_PER_SLOW_ATTEMPT = 10;
  private static final long NEVER_RETRY = 0;

  enum Action {
    FAIL,
    KEEP_LOCK,
    RELEASE_LOCK
  }

  /** What to do, and the pause before the next attempt. */
  record Decision(Action action, long pause) {}

  private final Wait wait;
  private final long start;
  private final boolean candidate;

  // Each obstacle gets its own time, because a restarted proxy is first unreachable and then
  // undrained.
  private final Map<Obstacle, Long> since = new EnumMap<>(Obstacle.class);

  private long timeout = Clock.FOREVER;
  private long giveUpAt = Clock.FOREVER;
  private long requeuedAt = Clock.FOREVER;
  private int failures;
  private boolean hasMetSilence;

  /** Takes the caller's wait, the start of the first attempt, and whether it is an election. */
  GateRetry(Wait wait, long start, boolean candidate) {
    this.wait = wait;
    this.start = start;
    this.candidate = candidate;
  }

  /** Sets the limit that the user has given an HTTP gate. No wait extends it. */
  void setTimeout(long timeout) {
    this.timeout = timeout;
  }

  long timeout() {
    return timeout;
  }

  /** Returns for how long a silent HTTP gate without a timeout may keep this call's lock. */
  long longestSilence(long lease) {
    return wait.length() == 0 ? HTTP_WAIT : Math.min(Math.max(lease, HTTP_SILENCE), HTTP_WAIT);
  }

  /** Returns how long an attempt at an HTTP gate may take. */
  long httpLimit(long now, long longestSilence) {
    if (timeout != Clock.FOREVER) {
      // The time behind another holder must not leave a healthy gate too little to answer.
      return Math.max(Math.min(giveUpAt - Math.min(now, requeuedAt), timeout), PAUSE);
    }
    return Math.max(Math.min(giveUpAt - now, longestSilence), SHORTEST_HTTP_ATTEMPT);
  }

  /**
   * Notes a failed attempt at an HTTP gate, and returns whether it is the first that {@link
   * #longestSilence} has cut short. That is often a brief stall, and a long pause would leave this
   * host idle for minutes after it.
   */
  boolean noteFirstSilence(long took, long longestSilence) {
    boolean isShortened = timeout == Clock.FOREVER && longestSilence < HTTP_WAIT;
    // The HTTP client's timer can be slightly early.
    if (hasMetSilence || !isShortened || took < longestSilence - PAUSE) {
      return false;
    }
    hasMetSilence = true;
    return true;
  }

  /** Notes the obstacle of an attempt, and returns when to give up. */
  long deadline(Obstacle obstacle, long began) {
    long first = since.computeIfAbsent(obstacle, _ -> began);
    long explicit = wait.isExplicit() ? wait.end() : NEVER_RETRY;
    boolean hasTimeout = timeout != Clock.FOREVER;
    return switch (obstacle) {
      case UNDRAINED -> hasTimeout ? start + timeout : Math.max(first + HTTP_WAIT, explicit);
      case UNREACHABLE ->
          wait.isEndless() && !hasTimeout
              ? first + HTTP_WAIT
              : Math.min(start + timeout, wait.end());
      case POOL_FULL -> wait.waitsForPool() && !wait.isExplicit() ? first + POOL_WAIT : explicit;
      case DATABASE_UNDRAINED, DATABASE_DOWN -> explicit;
    };
  }

  /**
   * Decides about an attempt that has just failed.
   *
   * @param canRefund whether a release would leave the call's key or period unused
   * @param contended whether others are known to want the lock
   */
  Decision decide(Obstacle obstacle, long began, long now, boolean canRefund, boolean contended) {
    giveUpAt = deadline(obstacle, began);
    requeuedAt = Clock.FOREVER;
    long left = giveUpAt - now;
    if (left <= 0) {
      return new Decision(Action.FAIL, 0);
    }
    // Any other host would have to wait for the same write.
    if (obstacle == Obstacle.UNDRAINED || obstacle == Obstacle.DATABASE_UNDRAINED) {
      return new Decision(Action.KEEP_LOCK, Math.min(PAUSE, left));
    }
    long pause = Backoff.after(++failures, PAUSE, LONGEST_PAUSE);
    if (!canRefund) {
      return new Decision(Action.KEEP_LOCK, Math.min(pause, left));
    }
    // The next grant may have other writes to wait for.
    since.remove(Obstacle.UNDRAINED);
    // A long pause leaves half of the time for the queue and further attempts.
    long away = Math.min(timeAway(obstacle, now - began, contended), left / 2);
    pause = Math.min(Math.max(pause, away), left);
    requeuedAt = now + pause;
    return new Decision(Action.RELEASE_LOCK, pause);
  }

  /** Returns how long to stay away from a lock that an attempt has held for a time. */
  private long timeAway(Obstacle obstacle, long took, boolean contended) {
    if (candidate) {
      return 0; // whoever gets the lock keeps it
    }
    if (obstacle == Obstacle.POOL_FULL) {
      return Math.min(took, LONGEST_PAUSE); // the other waiters often share that pool
    }
    return contended ? PAUSES_PER_SLOW_ATTEMPT * took : took;
  }

  /**
   * Returns whether a holder that waits for a connection keeps its lock.
   *
   * @param waited how long it has waited
   * @param quiet how long the pool has not been seen to serve anyone
   * @param lastWait how long this call waited when the pool last served it, or 0
   */
  static boolean keepsLockForPool(long waited, long quiet, long lastWait, long lease) {
    // A pool does not tell whom it serves, so a connection that came late is evidence too.
    long patience = Math.max(PoolWait.DEFAULT_LIMIT, 2 * lastWait);
    return waited < Math.min(lease, POOL_WAIT) && Math.min(quiet, waited) < patience;
  }
}
