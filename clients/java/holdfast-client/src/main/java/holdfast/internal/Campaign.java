package holdfast.internal;

import holdfast.ClosedException;
import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.LockedTask;
import holdfast.RefusedException;
import holdfast.UnavailableException;
import holdfast.internal.session.Acquirer;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.session.Obstacle;
import holdfast.internal.session.Sessions;
import holdfast.internal.session.Want;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** One candidate's loop. An election is an ordinary lock, whose value describes the primary. */
final class Campaign {
  private static final long LONGEST_PAUSE = 2 * Clock.SECOND;

  private final Sessions sessions;
  private final Acquirer acquirer;
  private final Want want;
  private boolean hasLed;

  Campaign(Sessions sessions, Acquirer acquirer, Want want) {
    LockOptions options = want.options();
    if (options.getWait().map(Clock::nanos).orElse(Clock.FOREVER) != Clock.FOREVER
        || options.getOnceFor().isPresent()
        || !options.getOncePer().isZero()) {
      throw new InvalidException(
          "an election allows no limit on the wait, no oncePer and no onceFor");
    }
    this.sessions = sessions;
    this.acquirer = acquirer;
    this.want = want;
  }

  <E extends Exception> void run(LockedTask<E> work) throws E, InterruptedException {
    int shortTerms = 0;
    for (DefaultGrant grant = win(); grant != null; grant = win()) {
      hasLed = true;
      long start = Clock.now();
      if (!serveTerm(grant, work)) {
        return;
      }
      // Work that a gate refuses in every term must not make the loop spin.
      shortTerms = Clock.now() - start < LONGEST_PAUSE ? shortTerms + 1 : 0;
      sessions.pause(Backoff.after(shortTerms, LONGEST_PAUSE));
    }
  }

  /** Returns the next term's grant, or null if the client is closed. */
  private @Nullable DefaultGrant win() throws InterruptedException {
    String reported = null;
    for (int failures = 1; !sessions.isClosing(); failures++) {
      try {
        return acquirer.acquire(want, Clock.FOREVER);
      } catch (RuntimeException e) {
        if (sessions.isClosing()) {
          break;
        }
        if (!isPassing(e)) {
          throw e;
        }
        String kind = e instanceof HoldfastException known ? known.kind() : e.getClass().getName();
        if (!Objects.equals(kind, reported)) {
          reported = kind;
          sessions.warn(
              "still campaigning for " + Checks.quote(want.name()) + ": " + e.getMessage());
        }
        sessions.pause(Backoff.after(failures, LONGEST_PAUSE));
      }
    }
    return null;
  }

  /** Before the first term, an error that points to a mistake ends the campaign. */
  private boolean isPassing(RuntimeException failure) {
    if (!(failure instanceof HoldfastException error)) {
      return true; // the application's own gate has failed
    }
    if (error instanceof UnavailableException) {
      return hasLed || !sessions.isMisconfigured();
    }
    return hasLed
        || error instanceof ClosedException
        || error instanceof LockLostException
        || (error instanceof InvalidException && Obstacle.ofDatabase(error) != null)
        || error.kind().equals("undrained")
        || error.kind().equals("stale");
  }

  /** Runs the work for one term, and returns whether the term was lost. */
  private <E extends Exception> boolean serveTerm(DefaultGrant grant, LockedTask<E> work)
      throws E, InterruptedException {
    grant.endOnClose();
    try (Grant.Scope scope = grant.enterBlock()) {
      work.run(grant);
    } catch (Exception e) {
      grant.releaseAsFailed();
      // A gate may refuse the old primary before the client has learned of the loss.
      boolean superseded =
          RefusedException.find(e).filter(refusal -> refusal.kind().equals("stale")).isPresent();
      if (e instanceof InterruptedException || (grant.loss() == null && !superseded)) {
        throw e;
      }
      if (!(e instanceof LockLostException)) {
        sessions.warn("the work of a lost term of " + Checks.quote(want.name()) + " failed: " + e);
      }
      return true;
    } catch (Error e) {
      grant.releaseAsFailed();
      throw e;
    }
    try {
      return grant.loss() != null;
    } finally {
      grant.release();
    }
  }
}
