package holdfast.internal.session;

import holdfast.LossReason;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.Statistics;
import holdfast.internal.rpc.Json;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * A session's deadline and holds. Every query reads the clock, and a loss is final.
 *
 * <p>It takes no lock, because renewal must not wait for a caller. A virtual thread that is next in
 * line for a lock can be kept from running for any time.
 */
final class Lease {
  /** Set after the holds have been told of the lease's end. */
  final Outcome<Loss> ended = new Outcome<>();

  private final long length;
  private final Consumer<String> warn;
  private final Statistics statistics;
  private final AtomicReference<Term> term = new AtomicReference<>(new Term(Clock.FOREVER, null));
  private final Map<Long, Hold> holds = new ConcurrentSkipListMap<>();
  private volatile Map<Long, Loss> revoked = Map.of();
  private volatile Set<String> contended = Set.of();
  private volatile String failure = "";

  private record Term(long deadline, @Nullable Loss loss) {}

  Lease(long length, Consumer<String> warn, Statistics statistics) {
    this.statistics = statistics;
    this.length = length;
    this.warn = warn;
  }

  /** Returns the nanoseconds until the deadline, or 0. It ends the lease if that has passed. */
  long remaining() {
    while (true) {
      Term current = term();
      if (current.loss() != null) {
        return 0;
      }
      long left = current.deadline() - Clock.now();
      if (left > 0) {
        return left;
      }
      String cause = failure;
      end(current, new Loss(cause.isEmpty() ? LossReason.EXPIRED : LossReason.UNREACHABLE, cause));
    }
  }

  /** Applies the response to a call that left at the given time. */
  void renew(long sentAt, Json response) {
    if (remaining() == 0) {
      return;
    }
    // Revocations come first, because the new deadline does not cover them. Each response repeats
    // them, including those of grants whose own response is still on its way.
    Map<Long, Loss> losses = new HashMap<>();
    for (Json entry : response.objects("revoked")) {
      boolean maxHold = entry.text("cause").equals("max-hold");
      losses.put(
          entry.number("grant"),
          maxHold ? Loss.MAX_HOLD : new Loss(LossReason.REVOKED, entry.text("by")));
    }
    revoked = losses;
    losses.forEach(
        (number, loss) -> {
          Hold hold = holds.get(number);
          if (hold != null) {
            lose(hold, loss);
          }
        });
    contended = Set.copyOf(response.texts("contended"));
    Term current = term();
    if (remaining() > 0 && term.compareAndSet(current, new Term(sentAt + length, null))) {
      failure = "";
    }
  }

  /**
   * Returns whether there are holds, and none needs a renewal yet. A renewal restarts the whole
   * term, for which a dead node then blocks the lock. So a job that is kept alive gets none until
   * it is overdue, or has less than the reserve left.
   */
  boolean outlastsHolds(long reserve) {
    long now = Clock.now();
    long latest = term().deadline() - Clock.SECOND / 2;
    boolean hasReserve = latest - now > reserve;
    Predicate<Hold> isCovered =
        hold -> hold.expiresAt < latest || (hasReserve && now < hold.dueAt && hold.dueAt < latest);
    return !holds.isEmpty() && holds.values().stream().allMatch(isCovered);
  }

  /** Records the cause to report if the deadline passes. */
  void renewalFailed(String cause) {
    if (remaining() > 0) {
      failure = cause;
    }
  }

  /** Returns whether the latest renewal has failed. */
  boolean isFailing() {
    return !failure.isEmpty();
  }

  /** Ends the lease and all its holds, unless it has ended. */
  void end(Loss loss) {
    while (remaining() > 0) {
      Term current = term();
      if (current.loss() == null) {
        end(current, loss);
      }
    }
  }

  /** Records a new grant. It may turn out to have ended already. */
  void add(Hold hold) {
    holds.put(hold.number, hold);
    Loss revocation = revoked.get(hold.number);
    if (revocation != null) {
      lose(hold, revocation);
    }
  }

  void remove(Hold hold) {
    holds.remove(hold.number);
  }

  Collection<Hold> holds() {
    return holds.values();
  }

  boolean isContended(Hold hold) {
    return contended.contains(Long.toUnsignedString(hold.number));
  }

  /** Passes the lease's end on to a hold that may not have been told yet. */
  void endHold(Hold hold) {
    Loss loss = term().loss();
    if (loss != null) {
      lose(hold, loss);
    }
  }

  /** Ends one hold, and logs the loss. */
  void lose(Hold hold, Loss loss) {
    if (loss.reason() == LossReason.REVOKED) {
      hold.revoked = true;
    }
    if (hold.ended.set(loss)) {
      report(hold, loss, 0);
    }
  }

  /** Like {@link #lose}, without the warning. */
  void loseQuietly(Hold hold, Loss loss) {
    if (hold.ended.set(loss)) {
      statistics.losses.increment();
    }
  }

  /** Ends all holds, with one warning. */
  void loseAll(Loss loss) {
    List<Hold> lost = new ArrayList<>();
    for (Hold hold : holds.values()) {
      if (hold.ended.set(loss)) {
        lost.add(hold);
      }
    }
    if (!lost.isEmpty()) {
      report(lost.get(0), loss, lost.size() - 1);
    }
  }

  void report(Hold hold, Loss loss, int others) {
    statistics.losses.add(others + 1L);
    String message = loss.toException(hold.want.name()).getMessage();
    warn.accept(message + (others > 0 ? ", and " + others + " more" : ""));
  }

  private Term term() {
    return Objects.requireNonNull(term.get());
  }

  private void end(Term expected, Loss loss) {
    if (term.compareAndSet(expected, new Term(0, loss))) {
      try {
        loseAll(loss);
      } finally {
        ended.set(loss);
      }
    }
  }
}
