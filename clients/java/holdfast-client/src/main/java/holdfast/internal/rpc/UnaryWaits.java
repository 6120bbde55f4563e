package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * Limits the threads and connections that unary waits occupy.
 *
 * <p>Only the first waits for each lock are sent, so that a busy lock leaves room for the others.
 * If they are still too many, they take turns. A wait keeps its place in the service's queue
 * between its turns.
 */
final class UnaryWaits {
  private static final int MAX_SENT_PER_LOCK = 64;
  private static final int MAX_THREADS = 1024;

  private final Workers workers;
  private final long pauseAfterError;
  private final Predicate<Call> turn;
  private final Map<String, Set<Call>> byLock = new HashMap<>();
  private final Queue<Call> ready = new ConcurrentLinkedQueue<>();
  private int threads;

  /**
   * Creates the queues of one carrier.
   *
   * @param turn sends a wait, and returns whether it has made way and needs another turn
   */
  UnaryWaits(Workers workers, long pauseAfterError, Predicate<Call> turn) {
    this.workers = workers;
    this.pauseAfterError = pauseAfterError;
    this.turn = turn;
  }

  /** Sends a wait for a lock, now or when the earlier ones have made room. */
  synchronized void add(Call call, String lock) {
    if (call.sentAt != 0) {
      start(call); // it may be first in the service's queue, so it cannot wait for the others
      return;
    }
    call.reply().onSet(workers.retries().step(() -> remove(call, lock)));
    if (!call.reply().isSet()) {
      byLock.computeIfAbsent(lock, name -> new LinkedHashSet<>()).add(call);
      startFirst(lock);
    }
  }

  /** Returns whether some wait needs a turn. */
  boolean isCrowded() {
    return !ready.isEmpty();
  }

  private synchronized void remove(Call call, String lock) {
    Set<Call> calls = byLock.get(lock);
    if (calls != null) {
      calls.remove(call);
      if (calls.isEmpty()) {
        byLock.remove(lock);
      }
      startFirst(lock);
    }
  }

  private void startFirst(String lock) {
    byLock.getOrDefault(lock, Set.of()).stream()
        .limit(MAX_SENT_PER_LOCK)
        .filter(call -> call.sentAt == 0)
        .forEach(this::start);
  }

  private void start(Call call) {
    if (threads < MAX_THREADS) {
      workers.runLong(() -> serve(call));
      threads++;
    } else {
      ready.add(call);
    }
    call.sentAt = Clock.now();
  }

  private void serve(Call first) {
    Call call = first;
    while (call != null) {
      try {
        call = next(turn.test(call) ? call : null);
      } catch (Throwable t) {
        LockSupport.parkNanos(pauseAfterError);
      }
    }
  }

  private synchronized @Nullable Call next(@Nullable Call unfinished) {
    if (unfinished != null) {
      ready.add(unfinished);
    }
    Call next = ready.poll();
    if (next == null) {
      threads--;
    }
    return next;
  }
}
