package holdfast.internal.session;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.Gate;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockSet;
import holdfast.Run;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.rpc.RpcException;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Starts each kind of acquire, and reports the skips that leave work undone. */
public final class Acquirer {
  private final Sessions sessions;

  /** Creates the acquirer of a client. */
  public Acquirer(Sessions sessions) {
    this.sessions = sessions;
  }

  /** Acquires one lock. The wait is in nanoseconds, up to {@link Clock#FOREVER}. */
  public DefaultGrant acquire(Want want, long wait) throws InterruptedException {
    return acquireInOrder(List.of(want), Wait.of(wait)).get(0);
  }

  /** Like {@link #acquire}, but returns null if the lock is busy or closed. */
  public @Nullable DefaultGrant tryAcquire(Want want, long wait) throws InterruptedException {
    return tryAcquire(want, Wait.of(wait));
  }

  private @Nullable DefaultGrant tryAcquire(Want want, Wait wait) throws InterruptedException {
    try {
      return acquireInOrder(List.of(want), wait).get(0);
    } catch (BusyException | ClosedException e) {
      if (leavesKeyUndone(want, e)) {
        warnOfSkip(want, e);
      }
      warnIfUnfinished(want, e);
      return null;
    }
  }

  /** Tries a lock for a scheduler's job, which waits only for the service and for a pool. */
  public @Nullable DefaultGrant tryAcquireForJob(Want want) throws InterruptedException {
    return tryAcquire(want, Wait.ofJob(sessions.outage));
  }

  /** Like {@link #tryAcquire}, but throws if the lock is closed for a key that nobody has run. */
  public @Nullable DefaultGrant acquireOrSkip(Want want, long wait) throws InterruptedException {
    // After a skip, that command would record a success for work that nobody did.
    String key = want.options().getOnceFor().orElse(null);
    if (key != null
        && key.equals(System.getenv("HOLDFAST_ONCE_FOR"))
        && want.name().equals(System.getenv("HOLDFAST_LOCK"))) {
      throw new InvalidException(
          "'holdfast run' started this process for key \"%s\" of lock \"%s\""
                  .formatted(key, want.name())
              + ", and locks are not reentrant: remove one of the two calls");
    }
    try {
      return acquire(want, wait);
    } catch (BusyException | ClosedException e) {
      if (leavesKeyUndone(want, e)) {
        // Only nesting ends an endless wait.
        if (e instanceof ClosedException || wait == Clock.FOREVER) {
          throw e;
        }
        warnOfSkip(want, e);
      }
      warnIfUnfinished(want, e);
      return null;
    }
  }

  /** Returns whether a refused request has a key that is not known to be running or done. */
  private boolean leavesKeyUndone(Want want, HoldfastException refusal)
      throws InterruptedException {
    String key = want.options().getOnceFor().orElse(null);
    if (key == null) {
      return false;
    }
    if (refusal instanceof ClosedException closed) {
      return closed.run().isEmpty();
    }
    try {
      return sessions.getLock(want.name()).object("lock").objects("runs").stream()
          .filter(run -> run.text("key").equals(key))
          .noneMatch(run -> List.of("running", "succeeded").contains(run.text("outcome")));
    } catch (RpcException | InvalidException e) {
      return true; // the lookup has failed, or the client was closed meanwhile
    }
  }

  private void warnOfSkip(Want want, HoldfastException refusal) {
    String key = Checks.quote(want.options().getOnceFor().orElse(""));
    sessions.warn("key " + key + " was skipped, and may never run: " + refusal.getMessage());
  }

  /** A scheduler's retry of a failed or lost run would take the skip for a success. */
  private void warnIfUnfinished(Want want, HoldfastException refusal) {
    Run run = refusal instanceof ClosedException closed ? closed.run().orElse(null) : null;
    if (run != null && List.of("failed", "lost").contains(run.outcome())) {
      sessions.warn(
          "key %s of lock %s was skipped although its run did not succeed (%s)"
                  .formatted(Checks.quote(run.key()), Checks.quote(want.name()), run.outcome())
              + "; retryFailed would run it again");
    }
  }

  /** Acquires a set, whose members are in the order of acquisition. */
  public LockSet acquireAll(List<Want> wants, long wait) throws InterruptedException {
    return new DefaultLockSet(acquireInOrder(wants, Wait.of(wait)));
  }

  private List<DefaultGrant> acquireInOrder(List<Want> wants, Wait wait)
      throws InterruptedException {
    for (Want want : wants) {
      for (Gate gate : want.options().getGates()) {
        gate.beforeAcquire(want.name());
      }
    }
    return new Acquisition(sessions, wants, wait).run();
  }
}
