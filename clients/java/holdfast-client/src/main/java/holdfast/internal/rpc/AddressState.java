package holdfast.internal.rpc;

import holdfast.internal.Clock;
import java.util.List;

/**
 * Decides when a connection to one address may be opened (rule C7 of the protocol). The clients in
 * all languages share the cases in {@code reconnect.json}. Times are in nanoseconds.
 *
 * @param ttl the TTL of the client's session
 * @param debt the time until the budget is full again
 * @param kept whether an open connection is free
 * @param refused whether it leads through a load balancer to a member that cannot serve
 * @param attempts the ages of the unanswered attempts, oldest first
 * @param onKept whether the newest uses a connection that has worked before
 * @param rivals if the newest attempt is an unanswered TLS handshake, the age of the newest attempt
 *     at each other address of which the same is true
 */
record AddressState(
    long ttl,
    long debt,
    boolean kept,
    boolean refused,
    List<Long> attempts,
    boolean onKept,
    List<Long> rivals) {

  /** Whether to use the kept connection, or else how long to wait before opening a new one. */
  record Decision(boolean reuse, long delay) {}

  Decision decide() {
    long budgetDelay = debt - (Budget.CONNECTIONS - 1) * Budget.refillTime(ttl);
    long delay = Math.max(Math.max(budgetDelay, repeatDelay()), 0);
    if (kept && (!refused || delay > 0)) {
      return new Decision(true, 0);
    }
    return new Decision(false, delay);
  }

  /** Returns how long the unanswered attempts must still be awaited. */
  private long repeatDelay() {
    if (attempts.isEmpty()) {
      return 0;
    }
    long newest = attempts.get(attempts.size() - 1);
    long limit = (onKept ? 4 : 2) * Clock.SECOND;
    long repeat = Math.min(Math.max(ttl / 4, 300 * Clock.MILLISECOND), limit);
    long pause = Math.max(repeat, attempts.get(0) / 3);
    // Several silent servers are probably all busy, so they share one repeat per pause. The address
    // that has waited longest is first.
    if (rivals.stream().anyMatch(age -> age > newest)) {
      pause += repeat;
    }
    return pause - rivals.stream().reduce(newest, Math::min);
  }
}
