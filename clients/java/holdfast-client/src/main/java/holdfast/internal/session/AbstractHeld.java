package holdfast.internal.session;

import static java.util.Objects.requireNonNull;

import holdfast.Held;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.Workers;
import java.lang.ref.Reference;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The queries and the release that a grant and a set share. */
abstract class AbstractHeld implements Held {
  private final List<Hold> holds;

  AbstractHeld(List<Hold> holds) {
    this.holds = holds;
  }

  /** Waits a bounded time for releases, which then continue in the background. */
  static void awaitFreed(List<Hold> holds) {
    long start = Clock.now();
    for (Hold hold : holds) {
      if (hold.release.owesOutcome()) {
        hold.release.awaitOutcome();
      }
      if (hold.release.isStarted()) { // a transaction may keep some members of a set
        hold.freed.awaitUninterruptibly(start + hold.session.settings.patience() - Clock.now());
      }
    }
  }

  @Override
  public final void check() {
    checkNotLost();
    for (Hold hold : holds) {
      Loss end = hold.ended.get();
      if (end != null) {
        throw end.toException(hold.want.name());
      }
    }
  }

  @Override
  public final boolean isHeld() {
    return remainingNanos() > 0;
  }

  @Override
  public final Duration remaining() {
    return Duration.ofNanos(remainingNanos());
  }

  @Override
  public final boolean awaitLoss() throws InterruptedException {
    return awaitLoss(Duration.ofNanos(Clock.FOREVER));
  }

  @Override
  public final boolean awaitLoss(Duration timeout) throws InterruptedException {
    long nanos = Clock.nanos(Checks.notNegative("timeout", timeout));
    Outcome<Boolean> ended = new Outcome<>();
    Runnable wake = () -> ended.set(true);
    holds.forEach(hold -> hold.ended.onSet(wake));
    try {
      holds.get(0).addLossWaiter();
      if (isHeld()) {
        ended.await(nanos);
      }
    } finally {
      holds.get(0).lossWaiters.decrementAndGet();
      holds.forEach(hold -> hold.ended.remove(wake));
    }
    return loss() != null;
  }

  @Override
  public final void onLost(Consumer<? super LockLostException> listener) {
    requireNonNull(listener, "listener");
    AtomicReference<@Nullable Hold> firstLost = new AtomicReference<>();
    for (Hold hold : holds) {
      watch(hold, listener, firstLost);
    }
  }

  @Override
  public final void release() {
    refuseToGuessOutcome();
    release(false);
  }

  @Override
  public final void releaseAsFailed() {
    release(true);
  }

  @Override
  public final void close() {
    release();
    checkNotLost();
  }

  /** Releases the locks for the call that has seen their work return. */
  public final void releaseAsSucceeded() {
    release(false);
  }

  /** Notes the release of one of the holds. Returns whether a transaction still keeps it. */
  abstract boolean leavesToTransaction(int member);

  /** Throws if a release would record a success for work that is still running. */
  final void refuseToGuessOutcome() {
    Hold first = holds.get(0);
    if (first.want.hasOutcome() && !first.finished) {
      throw new InvalidException(
          "the job of lock "
              + Checks.quote(first.want.name())
              + " cannot release its own grant: return from the work to record a success");
    }
  }

  /** Returns the exception for a loss, or null if the locks are held or were released. */
  public final @Nullable LockLostException loss() {
    for (Hold hold : holds) {
      Loss loss = hold.loss();
      if (loss != null && !loss.isRelease()) {
        return loss.toException(hold.want.name());
      }
    }
    return null;
  }

  // Static, so that the listener does not keep the handle from being reported as dropped.
  private static void watch(
      Hold hold,
      Consumer<? super LockLostException> listener,
      AtomicReference<@Nullable Hold> firstLost) {
    Workers workers = hold.session.workers;
    Runnable notify =
        () -> {
          Loss loss = requireNonNull(hold.ended.get());
          if (!loss.isRelease()
              && (firstLost.compareAndSet(null, hold) || firstLost.get() == hold)) {
            LockLostException error = loss.toException(hold.want.name());
            workers.start("listener", () -> listener.accept(error));
          }
        };
    hold.ended.onSet(workers.retries().step(notify));
  }

  /** Throws the exception of {@link #loss}, if there is one. */
  public final void checkNotLost() {
    LockLostException loss = loss();
    if (loss != null) {
      throw loss;
    }
  }

  private long remainingNanos() {
    long least = Clock.FOREVER;
    for (Hold hold : holds) {
      least = Math.min(least, hold.remaining());
    }
    return least;
  }

  private void release(boolean failed) {
    try {
      boolean waits = false;
      for (int i = 0; i < holds.size(); i++) { // an iterator would fail in a full heap
        Hold hold = holds.get(i);
        // A hold that is finished but not yet releasing has a delayed release, which stands.
        if (!hold.finished && !leavesToTransaction(i)) {
          hold.failed = failed;
          hold.finish();
          hold.release.start(failed);
        }
        waits |= hold.release.isStarted();
      }
      if (waits) {
        awaitFreed(holds);
      }
    } finally {
      Reference.reachabilityFence(this); // or the handle could be reported as dropped
    }
  }
}
