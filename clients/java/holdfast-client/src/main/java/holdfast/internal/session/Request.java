package holdfast.internal.session;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.Holder;
import holdfast.HoldfastException;
import holdfast.LimitException;
import holdfast.UnavailableException;
import holdfast.internal.Backoff;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.RpcException;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/**
 * Asks for one lock, on the caller's thread. Unless it returns a hold, it leaves nothing behind.
 */
final class Request {
  private static final long MIN_OPEN_WAIT = 2 * Clock.SECOND;
  private static final long MAX_OPEN_WAIT = 30 * Clock.SECOND;
  private static final long MIN_JOB_WAIT = 5 * Clock.SECOND;
  private static final long POLL = 500 * Clock.MILLISECOND;
  private static final long FIRST_ROOM_PAUSE = 200 * Clock.MILLISECOND;
  private static final long MAX_ROOM_PAUSE = 5 * Clock.SECOND;
  private static final long LONG_WAIT = 10 * Clock.SECOND;

  private final Sessions sessions;
  private final Settings settings;
  private final Want want;
  private final List<Hold> earlier;
  private final boolean noWait;
  private final Wait wait;
  private final long deadline;
  private final long startedAt = Clock.now();
  private final AtomicBoolean waitReported = new AtomicBoolean();
  private long reportAfter = LONG_WAIT;

  /** When the request was made, or its latest session was lost. */
  private long absentSince = startedAt;

  private boolean lostSession;

  /** The other limit that has last refused it, if it may wait for that to end, or else 0. */
  private long limitInUse;

  private boolean awaitsLimit;

  /** Why the previous session could not be opened. The next may not have been refused yet. */
  private @Nullable RpcException earlierOpenFailure;

  /** The session has ended, or the grant had ended before it arrived. */
  private static final class AskAgain extends Exception {
    private static final long serialVersionUID = 1L;

    AskAgain() {
      super(null, null, /* enableSuppression= */ false, /* writableStackTrace= */ false);
    }
  }

  /** Ends an attempt that a full quota has refused. */
  private static final class NoRoom extends Exception {
    private static final long serialVersionUID = 1L;

    NoRoom() {
      super(null, null, /* enableSuppression= */ false, /* writableStackTrace= */ false);
    }
  }

  /**
   * Prepares a request.
   *
   * @param earlier the members of the same set that are already held
   * @param noWait whether to give up if the lock is busy
   */
  Request(Sessions sessions, Want want, List<Hold> earlier, boolean noWait, Wait wait) {
    this.sessions = sessions;
    this.settings = sessions.settings;
    this.want = want;
    this.earlier = earlier;
    this.noWait = noWait;
    this.wait = wait;
    deadline = wait.end();
  }

  /** Returns the hold. If the session is lost meanwhile, it asks again in a new one. */
  Hold run() throws InterruptedException {
    Outage outage = wait.outage();
    try {
      return outage == null ? askInAnySession() : askForJob(outage);
    } catch (BusyException | ClosedException e) {
      boolean mayBeOwn = outage != null || (want.hasPeriod() && e instanceof ClosedException);
      if (lostSession && mayBeOwn) {
        sessions.warn(
            "the job of lock "
                + Checks.quote(want.name())
                + " was skipped after an outage, and may not have run anywhere: its own"
                + " unanswered request may have taken the lock");
      }
      throw e;
    }
  }

  private Hold askForJob(Outage outage) throws InterruptedException {
    try {
      Hold hold = askInAnySession();
      outage.end();
      return hold;
    } catch (UnavailableException e) {
      outage.begin(startedAt);
      throw e;
    } catch (BusyException | ClosedException e) {
      outage.end();
      throw e;
    }
  }

  private Hold askInAnySession() throws InterruptedException {
    for (int attempt = 1; ; attempt++) {
      checkCaller();
      Session session =
          want.term().isZero()
              ? sessions.retain(want.options().getMinTtl())
              : sessions.retainForTerm(want.term());
      boolean opened = false;
      long pause;
      try {
        awaitOpening(session);
        opened = true;
        return ask(session);
      } catch (AskAgain e) {
        if (opened) {
          lostSession = true;
          absentSince = Clock.now();
        }
        pause = Backoff.after(attempt, settings.maxBackoff());
      } catch (NoRoom e) {
        long backoff = Backoff.after(attempt, FIRST_ROOM_PAUSE, MAX_ROOM_PAUSE);
        pause = Math.min(backoff, deadline - Clock.now());
      } finally {
        session.discharge();
      }
      sessions.pause(pause);
    }
  }

  /** Returns until when an absent service is waited for, beyond one search for a server. */
  private long serviceDeadline() {
    Outage outage = wait.outage();
    if (outage != null) {
      return outage.deadline(startedAt);
    }
    if (wait.isExplicit()) {
      return deadline;
    }
    // An idle client is as patient as one whose session is still open. An address that has never
    // answered may be wrong, and a campaign has its own loop.
    boolean patient = wait.isEndless() && !want.candidate() && sessions.rpc.hasReachedService();
    return patient ? absentSince + settings.ttl() : 0;
  }

  /** Shortens a job's wait for an answer. A shutdown or another job can do that at any time. */
  private long limitForJob(long giveUpAt) {
    if (wait.outage() == null) {
      return giveUpAt;
    }
    return Math.min(giveUpAt, Math.max(serviceDeadline(), startedAt + MIN_JOB_WAIT));
  }

  /** Returns when to stop waiting for an answer, which is at least some time from now. */
  private long answerDeadline(long least) {
    return wait.isExplicit() ? Math.max(deadline, Clock.now() + least) : Clock.FOREVER;
  }

  private <T> @Nullable T awaitForJob(Outcome<T> outcome) throws InterruptedException {
    while (!outcome.isSet() && Clock.now() < limitForJob(Clock.FOREVER)) {
      outcome.await(POLL);
    }
    return outcome.get();
  }

  private void awaitOpening(Session session) throws InterruptedException, AskAgain, NoRoom {
    Boolean open =
        wait.outage() == null
            ? session.opened.await(answerDeadline(MIN_OPEN_WAIT) - Clock.now())
            : awaitForJob(session.opened);
    if (open != null && open) {
      earlierOpenFailure = null;
      return;
    }
    sessions.checkOpen();
    RpcException failure = session.openFailure;
    if (open != null && (failure == null || shouldOpenAgain(failure))) {
      earlierOpenFailure = failure;
      throw new AskAgain();
    }
    if (failure != null) {
      checkRoom(failure);
      throw failure.toPublic(want.name());
    }
    if (earlierOpenFailure != null) {
      throw earlierOpenFailure.toPublic(want.name());
    }
    throw unavailable("no server answered within the wait");
  }

  private boolean shouldOpenAgain(RpcException failure) {
    long now = Clock.now();
    // A server that is only slow gets more time, if the caller has it.
    if (failure.isTimeout() && !noWait && now < Math.min(deadline, startedAt + MAX_OPEN_WAIT)) {
      return true;
    }
    return failure.isTransient() && !failure.isMisconfigured() && now < serviceDeadline();
  }

  private Hold ask(Session session) throws InterruptedException, AskAgain, NoRoom {
    if (noWait) {
      return tryOnce(session, answerDeadline(settings.patience()));
    }
    // Cancelling a granted request can use up its period. So wait only if needed.
    if (want.hasPeriod() && Clock.now() < deadline) {
      try {
        return tryOnce(session, Math.max(deadline, Clock.now() + settings.patience()));
      } catch (BusyException e) {
        checkCaller();
      }
    }
    if (!takeWaitPermit(session)) {
      return tryOnce(session, Clock.now() + settings.patience());
    }
    try {
      checkCaller();
      return waitAtAnyLimit(session);
    } finally {
      session.waits.release();
    }
  }

  private Hold waitAtAnyLimit(Session session) throws InterruptedException, AskAgain, NoRoom {
    try {
      return waitInQueue(session);
    } catch (LimitException e) {
      // A request that already awaits the limit was refused by a service that cannot queue it.
      if (limitInUse == 0 || awaitsLimit) {
        throw e;
      }
    }
    awaitsLimit = true;
    sessions.warn(
        describeLimit()
            + ", not "
            + want.options().getLimit()
            + "; waiting until its holders have left");
    return waitInQueue(session);
  }

  /**
   * Returns the other limit that has refused the request, if it may wait for that to end, or else
   * 0. A deployment that changes a limit uses both for a while. An endless wait would hide a limit
   * that is simply wrong.
   */
  private long awaitableLimit(RpcException refusal) {
    boolean mayWait = wait.isExplicit() && !noWait && !want.candidate();
    boolean hasPermits = want.options().getLimit() > 1 && refusal.limitInUse() > 1;
    return mayWait && hasPermits ? refusal.limitInUse() : 0;
  }

  private String describeLimit() {
    return "lock " + Checks.quote(want.name()) + " is in use with limit " + limitInUse;
  }

  private boolean takeWaitPermit(Session session) throws InterruptedException {
    long left = deadline - Clock.now();
    if (left <= 0) {
      return false;
    }
    if (session.waits.take(left, earlier.stream().map(hold -> hold.ended).toList())) {
      return true;
    }
    checkCaller();
    return false;
  }

  /** The same request is resent for as long as the caller waits, since it may have been granted. */
  private Call submit(Attempt attempt) {
    Call call = attempt.submit(awaitsLimit);
    call.resendUntil(serviceDeadline());
    return call;
  }

  private Hold tryOnce(Session session, long giveUpAt)
      throws InterruptedException, AskAgain, NoRoom {
    Attempt attempt = new Attempt(session, want, false);
    try {
      Call call = submit(attempt);
      Call.Reply reply = await(call, giveUpAt);
      if (reply == null) {
        throw unavailable(call.describeDelay());
      }
      return accept(session, attempt, reply);
    } finally {
      attempt.withdrawUnlessSettled();
    }
  }

  private Hold waitInQueue(Session session) throws InterruptedException, AskAgain, NoRoom {
    Attempt attempt = new Attempt(session, want, true);
    Call call;
    try {
      call = submit(attempt);
      Call.Reply reply = await(call, deadline);
      if (reply == null && !call.abandon()) {
        reply = call.reply().get();
      }
      if (reply != null) {
        Hold hold = accept(session, attempt, reply);
        hold.wasQueued = call.wasQueued();
        return hold;
      }
    } finally {
      attempt.withdrawUnlessSettled();
    }
    Call cancellation = attempt.cancellation();
    long giveUpAt = Clock.now() + settings.patience();
    if (cancellation != null && await(cancellation, giveUpAt) == null) {
      throw unavailable(cancellation.describeDelay());
    }
    // Only the service can say that the lock is busy, and its answer names the holder.
    try {
      return tryOnce(session, giveUpAt);
    } catch (BusyException e) {
      throw timedOut(e.holder().orElse(null));
    } catch (UnavailableException e) {
      if (!call.wasQueued() || session.lease.remaining() == 0) {
        throw e;
      }
      throw timedOut(null);
    }
  }

  private BusyException timedOut(@Nullable Holder holder) {
    String message = "lock " + Checks.quote(want.name()) + " was not granted within the wait";
    if (limitInUse != 0) {
      message += "; it was in use with limit " + limitInUse;
    }
    return new BusyException(message + RpcException.describe(holder), want.name(), holder);
  }

  /** Returns the reply, or null if it has not arrived in time. */
  private Call.@Nullable Reply await(Call call, long giveUpAt) throws InterruptedException {
    while (true) {
      long left = limitForJob(giveUpAt) - Clock.now();
      Call.Reply reply = call.reply().await(Math.min(left, POLL));
      if (reply != null || left <= 0) {
        return reply;
      }
      checkCaller();
      // Without retryFailed, the service refuses a key that is running.
      long waited = Clock.now() - startedAt;
      if (want.options().isRetryFailed() && waited > reportAfter && !waitReported.get()) {
        reportAfter = 2 * waited; // the key may start running later
        sessions.workers.runShort(() -> reportWaitForOwnKey(call));
      }
    }
  }

  /** Explains once why a call waits, although its key is already running. */
  private void reportWaitForOwnKey(Call call) {
    String key = want.options().getOnceFor().orElse("");
    String request = "{\"lock\":" + Json.quote(want.name()) + ",\"queueLimit\":1}";
    Json lock;
    try {
      lock = sessions.search(Method.GET_LOCK, request, call.reply()::isSet).object("lock");
    } catch (RpcException e) {
      return; // the next look may succeed
    }
    boolean running =
        lock.objects("runs").stream()
            .anyMatch(run -> run.text("key").equals(key) && run.text("outcome").equals("running"));
    if (running && !call.reply().isSet() && !waitReported.getAndSet(true)) {
      Holder holder =
          lock.objects("holders").stream().findFirst().map(RpcException::holderOf).orElse(null);
      sessions.warn(
          "key "
              + Checks.quote(key)
              + " of lock "
              + Checks.quote(want.name())
              + " is already running"
              + RpcException.describe(holder)
              + ", and this call waits to retry it if it fails: to skip it instead, pass a wait of 0"
              + " with LockOptions.noWait(), or skipRunning in place of retryFailed");
    }
  }

  /** An attempt that this does not settle is withdrawn: an earlier copy may have been queued. */
  private Hold accept(Session session, Attempt attempt, Call.Reply reply) throws AskAgain, NoRoom {
    RpcException error = reply.error();
    if (error != null) {
      throw refuse(attempt, error);
    }
    Json grant = reply.message().object("grant");
    boolean ended = reply.message().flag("ended");
    if (ended || session.lease.remaining() == 0) {
      attempt.settle();
      throw new AskAgain();
    }
    Hold hold = session.add(want, grant);
    attempt.settle();
    return hold;
  }

  private HoldfastException refuse(Attempt attempt, RpcException error) throws AskAgain, NoRoom {
    if (error.isSessionLost()) {
      attempt.settle();
      throw new AskAgain();
    }
    if (error.isBusy() || error.kind().equals("closed")) {
      attempt.settle();
      return error.toPublic(want.name());
    }
    sessions.checkOpen();
    checkRoom(error);
    limitInUse = awaitableLimit(error);
    if (limitInUse != 0 && !attempt.waits()) {
      return new BusyException(describeLimit(), want.name(), error.holder());
    }
    return error.toPublic(want.name());
  }

  /** Only an explicit wait outlasts a full quota. The default must not hide one that is too low. */
  private void checkRoom(RpcException refusal) throws NoRoom {
    if (refusal.lacksRoom() && wait.isExplicit() && Clock.now() < deadline) {
      throw new NoRoom();
    }
  }

  /** Throws if the caller is interrupted, or the client closed, or an earlier member lost. */
  private void checkCaller() throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    sessions.checkOpen();
    for (Hold hold : earlier) {
      Loss loss = hold.loss();
      if (loss != null) {
        throw loss.toException(hold.want.name());
      }
    }
  }

  private UnavailableException unavailable(String cause) {
    return new UnavailableException("acquire " + Checks.quote(want.name()) + ": " + cause);
  }
}
