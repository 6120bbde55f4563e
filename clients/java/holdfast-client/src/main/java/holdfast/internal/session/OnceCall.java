package holdfast.internal.session;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.Grant;
import holdfast.HeldByYouException;
import holdfast.Holder;
import holdfast.LockOptions;
import holdfast.Run;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.CurrentGrants;
import holdfast.internal.session.KeyWatch.Ended;
import java.time.Duration;
import org.jspecify.annotations.Nullable;

/**
 * The acquire of a run-once call, which skips its key only if that work has succeeded, or if the
 * caller has asked to skip a running key.
 *
 * <p>Its first request waits behind other keys, and is refused once its own key is running. Only a
 * second request awaits that run, so the call knows that it must not take over. On PostgreSQL, the
 * calls for one key share those requests through a {@link KeyWatch}.
 */
final class OnceCall {
  private final Sessions sessions;
  private final Acquirer acquirer;
  private final Want want;
  private final LockOptions options;
  private final String key;
  private final Wait wait;
  private final KeyWatch ownWatch = new KeyWatch();

  /** A request that awaited a run was granted the key, and has given it back. */
  static final class RunVanished extends RuntimeException {
    private static final long serialVersionUID = 1L;

    RunVanished() {
      super(null, null, /* enableSuppression= */ false, /* writableStackTrace= */ false);
    }
  }

  OnceCall(Sessions sessions, Acquirer acquirer, Want want) {
    this.sessions = sessions;
    this.acquirer = acquirer;
    this.want = want;
    options = want.options();
    key = options.getOnceFor().orElseThrow();
    wait = Wait.of(options.getWait().map(Clock::nanos).orElse(Clock.FOREVER));
  }

  /** Returns the key's grant, or null if its work is to be skipped. */
  @Nullable DefaultGrant acquire() throws InterruptedException {
    checkNesting();
    return sharesRequests() ? joinOrAsk() : ask(wait.length());
  }

  /** A thread that holds the lock must not wait for a call that is queued behind it. */
  private boolean sharesRequests() {
    return sessions.onEngine
        && mayAwait()
        && !options.isRetryFailed()
        && CurrentGrants.all().stream().noneMatch(held -> held.name().equals(want.name()));
  }

  private @Nullable DefaultGrant joinOrAsk() throws InterruptedException {
    var subject = new KeyWatch.Subject(want.name(), key);
    for (boolean isFirstWatch = true; ; isFirstWatch = false) {
      KeyWatch joined = sessions.keyWatches.putIfAbsent(subject, ownWatch);
      if (joined == null) {
        return askForAll(subject);
      }
      if (isFirstWatch) {
        acquirer.check(want, wait);
      }
      KeyWatch.End end = joined.end.await(timeLeft());
      sessions.checkOpen();
      if (end == Ended.SUCCEEDED) {
        return null;
      }
      // The first watch may have read a failure before this call began, and a retry may have
      // succeeded since.
      if (end instanceof KeyWatch.Refused(ClosedException error) && !isFirstWatch) {
        throw new ClosedException(
            String.valueOf(error.getMessage()),
            want.name(),
            error.opensIn(),
            error.run().orElse(null));
      }
      if (joined.running != null) {
        ownWatch.running = joined.running;
      }
      if (end == null || end == Ended.FAILED) {
        return resume();
      }
    }
  }

  private @Nullable DefaultGrant askForAll(KeyWatch.Subject subject) throws InterruptedException {
    KeyWatch.End end = Ended.FAILED;
    try {
      DefaultGrant grant = resume();
      end = grant == null ? Ended.SUCCEEDED : Ended.LEFT;
      return grant;
    } catch (ClosedException e) {
      end = new KeyWatch.Refused(e);
      throw e;
    } catch (BusyException | InterruptedException e) {
      end = Ended.LEFT;
      throw e;
    } finally {
      sessions.keyWatches.remove(subject);
      ownWatch.end.set(end);
    }
  }

  /** Continues with the request that the joined call had reached. */
  private @Nullable DefaultGrant resume() throws InterruptedException {
    Run running = ownWatch.running;
    if (running == null) {
      return ask(timeLeft());
    }
    awaitOutcome(running);
    return null;
  }

  private @Nullable DefaultGrant ask(long patience) throws InterruptedException {
    try {
      return acquirer.acquire(want, patience);
    } catch (BusyException busy) {
      // These refusals say nothing about the key.
      if (options.isRetryFailed() || busy instanceof HeldByYouException) {
        return findRun(notDone(busy));
      }
      throw notDone(busy);
    } catch (ClosedException closed) {
      Run run = closed.run().orElseThrow(() -> closed);
      if (isRunning(run) && mayAwait()) {
        ownWatch.running = run;
        sessions.warn(
            "waiting for the outcome of %s, which %s is running; a scheduler should pass skipRunning"
                .formatted(subject(), runner(run)));
        awaitOutcome(run);
      } else {
        throwUnlessSkipped(closed, run);
      }
      return null;
    }
  }

  /** Throws inside the key's own work, which cannot end first. */
  private void checkNesting() {
    if (key.equals(System.getenv("HOLDFAST_ONCE_FOR"))
        && want.name().equals(System.getenv("HOLDFAST_LOCK"))) {
      throw heldByYou(
          "'holdfast run' started this process for "
              + subject()
              + ", and locks are not reentrant: remove one of the two calls");
    }
    for (Grant current : CurrentGrants.all()) {
      if (current instanceof DefaultGrant grant && grant.isRunOf(sessions, want)) {
        throw heldByYou(
            subject() + " is being run by the code that is asking for it: locks are not reentrant");
      }
    }
  }

  /** Asks again to learn the state of the key. If it is free by now, this returns its grant. */
  private @Nullable DefaultGrant findRun(BusyException first) throws InterruptedException {
    try {
      return acquirer.acquire(want.withPurpose(Want.Purpose.FIND_RUN), 0);
    } catch (BusyException busy) {
      throw first;
    } catch (ClosedException closed) {
      Run run = closed.run().orElseThrow(() -> first);
      if (options.isRetryFailed() && !isRunning(run) && !hasSucceeded(run)) {
        throw withRun(first, run); // it would have retried, if it had got the lock
      }
      throwUnlessSkipped(closed, run);
      return null;
    }
  }

  private boolean mayAwait() {
    return options.getWait().isPresent() && !skipsRunning() && Clock.now() < wait.end();
  }

  private long timeLeft() {
    return wait.isEndless() ? Clock.FOREVER : Math.max(0, wait.end() - Clock.now());
  }

  private boolean skipsRunning() {
    return options.isSkipRunning() || wait.length() == 0;
  }

  /** Returns only if the run succeeds within the wait. */
  private void awaitOutcome(Run running) throws InterruptedException {
    try {
      acquirer.acquire(want.withPurpose(Want.Purpose.AWAIT_OUTCOME), timeLeft());
    } catch (RunVanished e) {
      throw vanished(running);
    } catch (BusyException busy) {
      throw withRun(busy, running);
    } catch (ClosedException closed) {
      throwUnlessSkipped(closed, closed.run().orElse(running));
    }
  }

  private void throwUnlessSkipped(ClosedException refusal, Run run) {
    if (hasSucceeded(run)) {
      return;
    }
    if (!isRunning(run)) {
      String advice = "; the work is not done: retryFailed would run it again";
      throw new ClosedException(refusal.getMessage() + advice, want.name(), refusal.opensIn(), run);
    }
    if (!skipsRunning()) {
      throw stillRunning(run);
    }
  }

  private BusyException stillRunning(Run run) {
    String advice =
        options.getWait().isPresent()
            ? "the wait is over"
            : "pass a wait to await its outcome, or skipRunning to skip it";
    String message = subject() + " is being run by " + runner(run) + ": " + advice;
    return new BusyException(message, want.name(), null, run);
  }

  private ClosedException vanished(Run run) {
    String message =
        "the run of %s on %s has vanished, as in a failover, and may have done part of its work"
            .formatted(subject(), Checks.quote(run.host()));
    Run lost = new Run(run.key(), "lost", run.attempts(), run.label(), run.host());
    return new ClosedException(message, want.name(), Duration.ZERO, lost);
  }

  private HeldByYouException heldByYou(String message) {
    return new HeldByYouException(message, want.name(), null);
  }

  private String subject() {
    return "key " + Checks.quote(key) + " of lock " + Checks.quote(want.name());
  }

  private static BusyException notDone(BusyException busy) {
    String message = busy.getMessage() + "; the work is not done";
    Holder holder = busy.holder().orElse(null);
    return busy instanceof HeldByYouException
        ? new HeldByYouException(message, busy.lock(), holder)
        : new BusyException(message, busy.lock(), holder);
  }

  private static BusyException withRun(BusyException busy, Run run) {
    Holder holder = busy.holder().orElse(null);
    return new BusyException(String.valueOf(busy.getMessage()), busy.lock(), holder, run);
  }

  private static String runner(Run run) {
    return Checks.quote(run.label()) + " on " + Checks.quote(run.host());
  }

  private static boolean isRunning(Run run) {
    return run.outcome().equals("running");
  }

  private static boolean hasSucceeded(Run run) {
    return run.outcome().equals("succeeded");
  }
}
