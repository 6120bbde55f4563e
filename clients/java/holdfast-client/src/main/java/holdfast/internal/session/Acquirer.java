package holdfast.internal.session;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.Gate;
import holdfast.LockSet;
import holdfast.internal.Clock;
import holdfast.internal.RequestCheck;
import holdfast.internal.engine.Capabilities;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Starts each kind of acquire. */
public final class Acquirer {
  private final Sessions sessions;
  private volatile RequestCheck defaultCheck = (_, _) -> {};
  private volatile Supplier<Optional<KeptShares>> transaction = Optional::empty;

  /** Creates the acquirer of a client. */
  public Acquirer(Sessions sessions) {
    this.sessions = sessions;
  }

  /** Sets the check of the requests that have no gate with a check of its own. */
  public void checkRequests(RequestCheck check) {
    defaultCheck = check;
  }

  /** Sets the means to find the caller's transaction, if it has one that keeps shared locks. */
  public void keepSharesIn(Supplier<Optional<KeptShares>> callersTransaction) {
    transaction = callersTransaction;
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
      return null;
    }
  }

  /** Tries a lock for a scheduler's job, which waits only for the service and for a pool. */
  public @Nullable DefaultGrant tryAcquireForJob(Want want) throws InterruptedException {
    return tryAcquire(want, Wait.ofJob(sessions.outage));
  }

  /** Acquires a key for a run-once call. Returns null if its work is to be skipped. */
  public @Nullable DefaultGrant acquireKey(Want want) throws InterruptedException {
    return new OnceCall(sessions, this, want).acquire();
  }

  /** Acquires a set, whose members are in the order of acquisition. */
  public LockSet acquireAll(List<Want> wants, long wait) throws InterruptedException {
    return new DefaultLockSet(acquireInOrder(wants, Wait.of(wait)));
  }

  private List<DefaultGrant> acquireInOrder(List<Want> wants, Wait wait)
      throws InterruptedException {
    wants.forEach(want -> check(want, wait));
    List<DefaultGrant> grants =
        KeptShares.keepsAny()
            ? new TransactionCall(sessions, wants, wait).run()
            : new Acquisition(sessions, wants, wait).run();
    for (int i = 0; i < grants.size(); i++) { // an iterator would fail in a full heap
      DefaultGrant grant = grants.get(i);
      if (wants.get(i).isKeptReader()) {
        transaction.get().ifPresent(shares -> shares.keep(sessions, grant));
      }
    }
    return grants;
  }

  /** Throws if the engine or a gate refuses the request, before anything is sent. */
  void check(Want want, Wait wait) {
    if (sessions.onEngine) {
      Capabilities.check(want.options(), /* forJob= */ wait.outage() != null);
    }
    boolean checked = false;
    for (Gate gate : want.options().getGates()) {
      if (gate instanceof RequestCheck own) {
        own.check(want.name(), want.options());
        checked = true;
      } else {
        gate.beforeAcquire(want.name());
      }
    }
    if (!checked) {
      defaultCheck.check(want.name(), want.options());
    }
  }
}
