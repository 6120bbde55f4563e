package holdfast.internal.engine;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.rpc.Engine.Delivery;
import holdfast.internal.rpc.Json;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.SequencedSet;
import java.util.concurrent.Future;
import org.jspecify.annotations.Nullable;

/**
 * Decides when a queued acquire is repeated, to learn whether it has been granted. No statement
 * waits for a holder. A notification reports a grant, but not a dead holder, and none arrives
 * behind a pooler. So the first waiter of each lock also polls. Only the engine's thread uses this
 * class.
 */
final class Waiters {
  private static final long POLL = 100 * Clock.MILLISECOND;
  private static final long LONGEST_POLL = 1500 * Clock.MILLISECOND;
  private static final long PAUSE_PER_QUEUE = 2 * Clock.MILLISECOND; // 500 polls a second in all
  private static final long KEY_POLL = Clock.SECOND;
  // Replicas ask for a key together, so a new waiter's holder is about to start that key.
  private static final long KEY_START = Clock.SECOND;

  private final Workers workers;
  private final Listener listener;
  private final long slowPoll;
  private final Map<String, Waiter> byName = new HashMap<>();
  private final Map<Subject, SequencedSet<Waiter>> queues = new HashMap<>();

  /** A lock, or with a key the outcome of its run. */
  private record Subject(String lock, String key) {}

  private static final class Waiter {
    final String name;
    final Subject subject;
    final Json call;
    final long since = Clock.now();

    /** The next attempt, or null while the channel is to send the call again after a failure. */
    @Nullable Runnable attempt;

    @Nullable Future<?> timer;

    Waiter(String name, Json call) {
      this.name = name;
      this.call = call;
      subject =
          new Subject(call.text("lock"), call.flag("awaitOutcome") ? call.text("onceFor") : "");
    }

    boolean awaitsOutcome() {
      return !subject.key().isEmpty();
    }

    void cancelTimer() {
      if (timer != null) {
        timer.cancel(false);
      }
    }
  }

  Waiters(Workers workers, Link link, long ttl) {
    this.workers = workers;
    listener = new Listener(link, workers, name -> workers.runInOrder(() -> notified(name)));
    slowPoll = Math.min(ttl / 10, LONGEST_POLL);
  }

  /** Returns the channel on which the database is to report grants. */
  String channel() {
    return listener.channel;
  }

  /**
   * Keeps a queued acquire until it is settled.
   *
   * @param name the request's name in notifications
   * @param isDirect whether notifications can arrive
   */
  void park(String name, Json call, Delivery delivery, Runnable attempt, boolean isDirect) {
    Waiter waiter = byName.computeIfAbsent(name, _ -> new Waiter(name, call));
    SequencedSet<Waiter> queue = queues.computeIfAbsent(waiter.subject, _ -> new LinkedHashSet<>());
    if (queue.add(waiter)) {
      delivery.onSettled(() -> workers.runInOrder(() -> remove(waiter)));
    }
    waiter.attempt = attempt;
    listener.setNeeded(isDirect);
    if (queue.getFirst().equals(waiter)) {
      wakeAfter(waiter, pauseOfFirst(waiter));
    } else if (call.has("onceFor") && !waiter.awaitsOutcome()) {
      // It cannot be next, but its key may get used.
      wakeAfter(waiter, Math.max(KEY_POLL, POLL * queue.size()));
    }
  }

  /** Repeats an acquire now, if it is parked. */
  void wake(String name) {
    Waiter waiter = byName.get(name);
    Runnable attempt = waiter == null ? null : waiter.attempt;
    if (waiter != null && attempt != null) {
      waiter.attempt = null;
      waiter.cancelTimer();
      attempt.run();
    }
  }

  /** Spares the next waiter of this client its pause. */
  void released(String lock) {
    SequencedSet<Waiter> queue = queues.get(new Subject(lock, ""));
    if (queue != null && !listener.isListening()) {
      wake(queue.getFirst().name);
    }
  }

  private void notified(String name) {
    if (!name.isEmpty()) {
      wake(name);
      return;
    }
    List.copyOf(queues.values()).forEach(queue -> wakeAfter(queue.getFirst(), 0));
  }

  private void remove(Waiter waiter) {
    waiter.cancelTimer();
    byName.remove(waiter.name);
    SequencedSet<Waiter> queue = queues.get(waiter.subject);
    if (queue == null) {
      return;
    }
    boolean wasFirst = queue.getFirst().equals(waiter);
    queue.remove(waiter);
    if (queue.isEmpty()) {
      queues.remove(waiter.subject);
    } else if (wasFirst) {
      // One release can grant many readers or permits, and one outcome answers all who await it.
      Waiter next = queue.getFirst();
      boolean mayFollow =
          next.awaitsOutcome() || next.call.flag("shared") || next.call.has("limit");
      wakeAfter(next, mayFollow ? 0 : pauseOfFirst(next));
    }
    if (queues.isEmpty()) {
      listener.setNeeded(false);
    }
  }

  private long pauseOfFirst(Waiter waiter) {
    long least = queues.size() * PAUSE_PER_QUEUE;
    if (waiter.awaitsOutcome()) {
      return Math.max(KEY_POLL, least);
    }
    boolean keyMayStart = waiter.call.has("onceFor") && Clock.now() - waiter.since < KEY_START;
    return Math.max(listener.isListening() && !keyMayStart ? slowPoll : POLL, least);
  }

  private void wakeAfter(Waiter waiter, long pause) {
    waiter.cancelTimer();
    waiter.timer = workers.schedule(pause, () -> workers.runInOrder(() -> wake(waiter.name)));
  }
}
