package holdfast.internal.rpc;

import holdfast.internal.Clock;

/**
 * Limits the new connections to one endpoint. A connection is charged when it fails or is replaced.
 * Those that work cost nothing, because each concurrent call needs one.
 */
final class Budget {
  static final int CONNECTIONS = 4;
  private static final long RESPONSIVE_TIME = Clock.SECOND;

  private final long refillTime;
  private long refilledAt;
  private long responsiveUntil;

  Budget(long ttl) {
    refillTime = refillTime(ttl);
  }

  /** Returns the time in which a budget gains one connection. */
  static long refillTime(long ttl) {
    return Math.min(Clock.SECOND, ttl / 8);
  }

  /** Returns the time until the budget is full again. */
  synchronized long debt() {
    return Math.max(refilledAt - Clock.now(), 0);
  }

  /** Returns whether an attempt was answered so recently that every caller may make its own. */
  synchronized boolean isResponsive() {
    return Clock.now() < responsiveUntil;
  }

  synchronized void attemptAnswered() {
    responsiveUntil = Clock.now() + RESPONSIVE_TIME;
  }

  /** Adds a connection, because one has served a call. */
  synchronized void refill() {
    refilledAt = Math.max(refilledAt - refillTime, 0);
  }

  synchronized void charge() {
    long now = Clock.now();
    refilledAt = Math.min(Math.max(refilledAt, now) + refillTime, now + CONNECTIONS * refillTime);
    responsiveUntil = 0;
  }
}
