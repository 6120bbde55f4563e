package holdfast.internal.session;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.HeldByYouException;
import holdfast.HoldfastException;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.internal.Backoff;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.CurrentGrants;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/**
 * One call that acquires a lock or a set, and arms its gates. It ends with all holds or none.
 *
 * <p>Each round requests the locks in order, and then arms. If a gate cannot be armed yet, {@link
 * GateRetry} decides whether to repeat it in place, or to release everything for another round.
 */
final class Acquisition {
  private static final long POLL = 500 * Clock.MILLISECOND;
  private static final long LONG_QUEUE = 60 * Clock.SECOND;
  private static final Set<LossReason> LOSSES_BY_OUTAGE =
      Set.of(LossReason.EXPIRED, LossReason.UNREACHABLE, LossReason.SESSION_ENDED);

  private final Sessions sessions;
  private final List<Want> wants;
  private final Wait wait;
  private final PoolQueue pools;
  private final Map<Position, GateRetry> retries = new HashMap<>();

  /** Why the previous round has failed. */
  private @Nullable HoldfastException failure;

  /** One gate of one member. */
  private record Position(String lock, int gate) {}

  /** Ends a round that another one should follow. */
  private static final class NextRound extends Exception {
    private static final long serialVersionUID = 1L;

    final HoldfastException error;
    final long startAt;

    NextRound(HoldfastException error, long pause) {
      super(null, null, /* enableSuppression= */ false, /* writableStackTrace= */ false);
      this.error = error;
      startAt = Clock.now() + pause;
    }
  }

  Acquisition(Sessions sessions, List<Want> wants, Wait wait) {
    this.sessions = sessions;
    this.wants = wants;
    this.wait = wait;
    pools = new PoolQueue(sessions, wait);
  }

  /** Starts to free holds whose work never began. It allocates nothing. */
  static void startReleases(List<Hold> holds) {
    for (int i = 0; i < holds.size(); i++) { // an iterator would fail in a full heap
      holds.get(i).release.startUnused();
    }
  }

  List<DefaultGrant> run() throws InterruptedException {
    try {
      while (true) {
        List<Hold> holds = new ArrayList<>(wants.size());
        try {
          return confirm(acquireAndArm(holds), holds);
        } catch (NextRound next) {
          startReleases(holds);
          failure = next.error;
          awaitRefunds(holds, next.error);
          sessions.pause(next.startAt - Clock.now());
        } catch (Throwable t) {
          startReleases(holds);
          if (!(t instanceof InterruptedException)) {
            AbstractHeld.awaitFreed(holds);
          }
          throw t;
        }
      }
    } finally {
      pools.dropSpare();
    }
  }

  private List<DefaultGrant> acquireAndArm(List<Hold> holds)
      throws InterruptedException, NextRound {
    try {
      request(holds);
      if (wants.get(0).purpose() == Want.Purpose.AWAIT_OUTCOME) {
        throw new OnceCall.RunVanished();
      }
      sessions.checkOpen(); // closing may not have seen these holds
      List<DefaultGrant> grants = new ArrayList<>(holds.size());
      for (Hold hold : holds) {
        DefaultGrant grant = new DefaultGrant(sessions, hold, hold.want);
        grants.add(grant);
        hold.session.track(grant, hold);
        for (int gate = 0; gate < grant.gates().size(); gate++) {
          arm(grant, gate, holds);
        }
      }
      grants.forEach(Grant::check);
      return grants;
    } catch (LockLostException e) {
      throw roundAfterLoss(e, holds);
    }
  }

  /**
   * A confirmation may take effect without an answer, so a round follows only if the service has
   * ended the session. The next request then finds out whether the key is used.
   */
  private List<DefaultGrant> confirm(List<DefaultGrant> grants, List<Hold> holds)
      throws InterruptedException, NextRound {
    try {
      for (DefaultGrant grant : grants) {
        grant.confirmRun(wait.isExplicit() ? wait.end() : 0);
        grant.check();
      }
      return grants;
    } catch (LockLostException e) {
      if (e.reason() != LossReason.SESSION_ENDED) {
        throw e;
      }
      throw roundAfterLoss(e, holds);
    }
  }

  /** Returns the round that follows a loss before the work, or else throws the loss. */
  private NextRound roundAfterLoss(LockLostException loss, List<Hold> holds) {
    // A job that gives up may never run, so it asks again even without a wait.
    boolean isEndlessJob = wait.isEndless() && wants.get(0).options().getOnceFor().isPresent();
    if (!(wait.isExplicit() || isEndlessJob) || hasWaitEnded() || !isLostByOutage(holds)) {
      throw loss;
    }
    pools.dropSpare();
    return new NextRound(loss, Backoff.after(1, sessions.settings.maxBackoff()));
  }

  private void request(List<Hold> holds) throws InterruptedException, NextRound {
    long start = Clock.now();
    try {
      for (Want want : wants) {
        boolean noWait =
            wait.length() == 0
                || pools.hasSpare()
                || (wait.isEndless() && joinsOwnSharedHold(want));
        holds.add(new Request(sessions, want, holds, noWait, wait).run());
      }
      // A long time behind other holders must not use up the default limits.
      if (wait.isEndless() && Clock.now() - start > LONG_QUEUE) {
        retries.clear();
      }
    } catch (BusyException | ClosedException e) {
      if (failure == null) {
        throw e;
      }
      // A request that does not wait is refused even by a holder that is only arming.
      if (pools.hasSpare()) {
        pools.dropSpare();
        throw new NextRound(failure, 0);
      }
      // The holder may be failing too, and then all hosts would report a skip.
      throw e instanceof ClosedException closed && isTrueSkip(closed) ? e : failure;
    } finally {
      sessions.statistics.waits.add(failure == null ? 1 : 0);
      sessions.statistics.waitNanos.add(Clock.now() - start);
    }
  }

  /** Arms one gate, for as long as the lock is to be kept. */
  private void arm(DefaultGrant grant, int index, List<Hold> holds)
      throws InterruptedException, NextRound {
    Gate gate = grant.gates().get(index);
    Position position = new Position(grant.name(), index);
    boolean candidate = wants.get(0).candidate();
    GateRetry retry =
        retries.computeIfAbsent(position, _ -> new GateRetry(wait, Clock.now(), candidate));
    long silence = retry.longestSilence(holds.get(holds.size() - 1).session.ttl);
    while (true) {
      grant.check();
      GateAttempt attempt = new GateAttempt(gate, retry, wait, pools, holds, silence);
      try {
        grant.arm(attempt);
        retries.remove(position);
        return;
      } catch (HoldfastException e) {
        if (attempt.answeredLate) {
          throw new NextRound(e, 0);
        }
        pools.dropSpare();
        pauseOrEndRound(attempt, e, holds);
      }
    }
  }

  private void pauseOrEndRound(GateAttempt attempt, HoldfastException error, List<Hold> holds)
      throws InterruptedException, NextRound {
    GateRetry.Decision decision = attempt.decide(error, /* canRefund= */ true);
    if (wait.length() != 0) {
      sessions.checkOpen();
    }
    if (!attempt.hasReleasedLocks()) {
      checkNotLost(holds);
      if (decision.action() == GateRetry.Action.KEEP_LOCK) {
        Clock.sleep(decision.pause());
        return;
      }
    }
    // The call may go on to queue behind a healthy host for days, as a standby does.
    if (attempt.obstacle != Obstacle.POOL_FULL && sessions.gateWarnings.isDue()) {
      String lock = Checks.quote(wants.get(0).name());
      sessions.warn("released lock " + lock + " to try its gate again: " + error.getMessage());
    }
    throw new NextRound(error, decision.pause());
  }

  /** Waits for the releases, so that the next round cannot be refused because of this one. */
  private void awaitRefunds(List<Hold> holds, HoldfastException error) throws InterruptedException {
    long limit = Clock.now() + sessions.settings.ttl();
    long giveUpAt = wait.isExplicit() ? wait.end() + sessions.settings.patience() : limit;
    for (Hold hold : holds) {
      while (hold.freed.await(POLL) == null && !hold.session.lease.ended.isSet()) {
        sessions.checkOpen();
        if (Clock.now() > giveUpAt) {
          throw error;
        }
      }
      if (hold.want.isRun() && !hold.unconfirmed && !hold.release.isRefunded()) {
        throw error;
      }
    }
  }

  private boolean isTrueSkip(ClosedException refusal) {
    return !hasWaitEnded()
        || refusal.run().filter(run -> !run.outcome().equals("running")).isPresent();
  }

  private boolean hasWaitEnded() {
    return wait.isExplicit() && Clock.now() >= wait.end();
  }

  private static void checkNotLost(List<Hold> holds) {
    for (Hold hold : holds) {
      Loss loss = hold.loss();
      if (loss != null) {
        throw loss.toException(hold.want.name());
      }
    }
  }

  /** A revocation is meant to stop the call, but a lease that ended before the work is not. */
  private static boolean isLostByOutage(List<Hold> holds) {
    boolean lost = false;
    for (Hold hold : holds) {
      Loss loss = hold.loss();
      if (loss != null && !LOSSES_BY_OUTAGE.contains(loss.reason())) {
        return false;
      }
      lost |= loss != null;
    }
    return lost;
  }

  /**
   * Looks for blocks on this thread's stack that hold the lock, behind which an endless wait would
   * deadlock. A shared request can join them, but must not queue behind a writer.
   *
   * @throws HeldByYouException if those blocks leave no room for the request
   */
  private boolean joinsOwnSharedHold(Want want) {
    int own = 0;
    boolean allShared = want.options().isShared();
    for (Grant current : CurrentGrants.all()) {
      if (current instanceof DefaultGrant grant && grant.isEnclosingBlock(sessions, want.name())) {
        own++;
        allShared &= grant.isShared();
      }
    }
    if (own < want.options().getLimit()) {
      return false;
    }
    if (allShared) {
      return true;
    }
    throw new HeldByYouException(
        "lock "
            + Checks.quote(want.name())
            + " is already held by an enclosing call on this thread: grants are not reentrant",
        want.name(),
        null);
  }
}
