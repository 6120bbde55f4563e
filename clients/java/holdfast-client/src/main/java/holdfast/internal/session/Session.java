package holdfast.internal.session;

import holdfast.LossReason;
import holdfast.internal.Backoff;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.Statistics;
import holdfast.internal.Workers;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Channel;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.Pool;
import holdfast.internal.rpc.Rpc;
import holdfast.internal.rpc.RpcException;
import holdfast.internal.rpc.SessionRef;
import java.lang.ref.PhantomReference;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/** One session. It opens at once, and ends when it is idle, lost or closed. */
final class Session {
  // The service admits 10,000 holds and waits for each session. Further waits queue in the client.
  private static final int MAX_WAITS = 9000;
  private static final long TICK = 500 * Clock.MILLISECOND;
  private static final int RETIRED = Integer.MIN_VALUE / 2;
  private static final Loss FAILED =
      new Loss(LossReason.UNREACHABLE, "the session's thread has failed");

  final Settings settings;
  final Workers workers;
  final Lease lease;
  final Lanes lanes = new Lanes();
  final WaitPermits waits = new WaitPermits(MAX_WAITS);

  /** Set when the session is open, or cannot be opened. */
  final Outcome<Boolean> opened = new Outcome<>();

  /** Set when the service has been told of the end, or the session is left to expire. */
  final Outcome<Boolean> finished = new Outcome<>();

  /** Why the session is not open yet. */
  volatile @Nullable RpcException openFailure;

  private final Rpc rpc;
  final long ttl;
  private final boolean forTerm;
  private final long linger;
  private final AtomicInteger users = new AtomicInteger();
  private final ReferenceQueue<Object> dropped = new ReferenceQueue<>();
  private volatile long lastUsedAt = Clock.now();
  private volatile long termsBeganAt = Clock.now();
  private volatile @Nullable Channel channel;
  private volatile @Nullable Renewer renewer;
  private volatile boolean closing;
  private volatile boolean aborted;

  private static final class HandleReference extends PhantomReference<Object> {
    final Hold hold;

    HandleReference(Object handle, Hold hold, ReferenceQueue<Object> queue) {
      super(handle, queue);
      this.hold = hold;
    }
  }

  /**
   * A longer TTL than the settings' changes only the deadline, and not the pace of any call.
   *
   * @param forTerm whether the lease is renewed only if its holder's limit needs that
   * @param linger how long the session may stay idle, if that is longer than one keepalive interval
   */
  Session(
      Settings settings,
      long ttl,
      boolean forTerm,
      long linger,
      Rpc rpc,
      Workers workers,
      Statistics statistics) {
    this.forTerm = forTerm;
    this.linger = linger;
    this.ttl = ttl;
    this.settings = settings;
    this.rpc = rpc;
    this.workers = workers;
    long margin = forTerm ? ttl / 100 : Settings.margin(ttl);
    lease = new Lease(ttl - margin, workers::warn, statistics);
    lease.ended.onSet(() -> opened.set(false));
  }

  /**
   * Returns a TTL whose lease outlasts a term by a second. Its margin is only 1%, because a dead
   * holder's lock must open before the next period of a job whose term is nearly that period.
   */
  static long ttlForTerm(long term) {
    return (term + Clock.SECOND) / 99 * 100;
  }

  /**
   * Like {@link #retain}, if the lease is still nearly whole, and the session is idle or its terms
   * have only just begun. A renewal for the new term prolongs those by no more than their age.
   */
  boolean retainForTerm() {
    if (lease.remaining() <= ttl / 10 * 9) {
      return false;
    }
    if (users.get() == 0) {
      termsBeganAt = Clock.now();
    }
    return Clock.now() - termsBeganAt < Math.max(Clock.SECOND, ttl / 100) && retain();
  }

  /** Renews at once if the lease for a term would end before its holder's new limit. */
  void coverLimits() {
    Renewer running = renewer;
    if (forTerm && running != null && !running.maySkip()) {
      running.hurry();
    }
  }

  /** Keeps the session from ending as idle. Returns false if it can no longer be used. */
  boolean retain() {
    if (users.incrementAndGet() > 0 && lease.remaining() > 0) {
      return true;
    }
    users.decrementAndGet();
    return false;
  }

  /** Like {@link #retain}, for a caller that has retained the session already. */
  void addUser() {
    users.incrementAndGet();
  }

  /** Undoes {@link #retain} or {@link #addUser}. */
  void discharge() {
    if (users.decrementAndGet() == 0) {
      lastUsedAt = Clock.now();
    }
  }

  /** Submits a call of the open session. */
  Call submit(Method method, String fields) {
    return Objects.requireNonNull(channel).submit(method, fields, null);
  }

  /** Submits a request that may wait in a lock's queue. */
  Call submitWait(String lock, String fields) {
    return Objects.requireNonNull(channel).submit(Method.ACQUIRE, fields, lock);
  }

  /** Records a grant. The caller must have retained the session. */
  Hold add(Want want, Json grant) {
    Hold hold = new Hold(this, want, grant);
    addUser();
    try {
      lease.add(hold);
      long keys = grant.number("forgottenEarly");
      if (keys > 0 && !want.options().getRemember().isZero()) {
        workers.warn(
            "lock \""
                + want.name()
                + "\" has forgotten "
                + keys
                + " keys early, because it has too many: they can run again");
      }
    } catch (Throwable t) {
      hold.release.startUnused();
      throw t;
    }
    return hold;
  }

  /** Arranges for a warning if the handle is collected before the hold is released. */
  void track(Object handle, Hold hold) {
    hold.handle = new HandleReference(handle, hold, dropped);
  }

  /** Withdraws a request. Its lane stays taken until the service has confirmed that. */
  Call cancel(Lanes.Lane lane) {
    Runnable free =
        () -> {
          discharge();
          lanes.free(lane);
        };
    Call call = submit(Method.CANCEL, lane.field());
    addUser();
    try {
      call.reply().onSet(free);
    } catch (OutOfMemoryError e) {
      discharge(); // the call is on its way, and the lane is not used again
    }
    return call;
  }

  /** Starts closing: ends the waits for locks and for losses. The lease is still renewed. */
  void beginClose() {
    closing = true;
    waits.close();
    for (Hold hold : lease.holds()) {
      if (hold.lossWaiters.get() > 0) {
        tellOfClose(hold);
      }
    }
    Channel open = channel;
    if (open != null) {
      open.abandonWaits();
    }
  }

  /** Tells a hold's work to stop. Closing has a warning of its own for the locks that stay held. */
  void tellOfClose(Hold hold) {
    if (settings.closeTimeout() > 0 && hold.hasWork()) {
      lease.loseQuietly(hold, Loss.CLOSED);
    } else {
      lease.lose(hold, Loss.CLOSED);
    }
  }

  boolean isClosing() {
    return closing;
  }

  /** Returns whether the outcome of a run is still being delivered. */
  boolean owesOutcome() {
    return !lease.ended.isSet()
        && lease.holds().stream().anyMatch(hold -> hold.release.owesOutcome());
  }

  /** Returns whether the work under some hold may still be running. */
  boolean hasRunningWork() {
    return lease.holds().stream().anyMatch(Hold::isInUse);
  }

  /** Returns whether the lease must outlast the client's closing, because work has not returned. */
  boolean awaitsWork() {
    return !lease.ended.isSet() && lease.holds().stream().anyMatch(Hold::hasWork);
  }

  /** Sends the releases that were to be delayed, so that their runs do not count as lost. */
  void releaseFinished() {
    lease.holds().stream()
        .filter(hold -> hold.finished)
        .forEach(hold -> hold.release.start(hold.failed));
  }

  /** Returns whether nothing is under way, apart from holds that have not been released. */
  boolean isSettled() {
    return lease.ended.isSet()
        || channel == null
        || users.get() <= lease.holds().stream().filter(hold -> !hold.release.isStarted()).count();
  }

  /** Stops trying to tell the service of the session's end. */
  void abort() {
    aborted = true;
  }

  /** Opens the session, watches its deadline, and ends it. This is the session's own thread. */
  void run() {
    SessionRef ref = null;
    Throwable failure = null;
    try {
      ref = open();
      supervise();
    } catch (Throwable t) {
      failure = t;
    }
    try {
      while (!announceEnd(failure) && !aborted) {
        LockSupport.parkNanos(settings.maxBackoff());
      }
      if (ref != null) {
        end(ref);
      }
      rpc.sharedPool().clear();
    } catch (OutOfMemoryError e) {
      // The session expires instead.
    } finally {
      finished.set(true);
    }
  }

  /** Makes sure that every holder and waiter learns of the end. Returns false after an error. */
  private boolean announceEnd(@Nullable Throwable failure) {
    try {
      if (failure != null) {
        openFailure = RpcException.unavailable("no session could be opened: " + failure, failure);
      }
      lease.end(FAILED);
      lease.loseAll(Objects.requireNonNull(lease.ended.get()));
      Channel open = channel;
      if (open != null) {
        open.close();
      }
      return workers.recover();
    } catch (Throwable t) {
      return false;
    }
  }

  private @Nullable SessionRef open() {
    Pool reserved = new Pool();
    while (true) {
      byte[] random = new byte[32];
      new SecureRandom().nextBytes(random);
      String secret = HexFormat.of().formatHex(random);
      String body =
          "{\"secret\":\""
              + secret
              + "\",\"ttlMs\":"
              + ttl / Clock.MILLISECOND
              + ",\"label\":"
              + Json.quote(settings.label())
              + ",\"host\":"
              + Json.quote(settings.host())
              + "}";
      try {
        Rpc.Answer answer =
            rpc.search(
                Method.OPEN_SESSION,
                body,
                reserved,
                lease.ended::isSet,
                () -> true,
                failure -> openFailure = failure);
        SessionRef ref = new SessionRef(answer.message().number("sessionId"), secret);
        openFailure = null;
        lease.renew(answer.sentAt(), Json.EMPTY);
        renewer = new Renewer(settings, rpc, reserved, lease, ref, answer.sentAt(), forTerm);
        startThreads(ref, renewer);
        return ref;
      } catch (RpcException e) {
        // If an earlier attempt's session has already expired, another secret is needed.
        if (!e.isSessionLost() || lease.ended.isSet()) {
          reserved.clear();
          openFailure = e;
          lease.end(new Loss(LossReason.UNREACHABLE, e.getMessage()));
          return null;
        }
      }
    }
  }

  private void startThreads(SessionRef ref, Renewer renewer) {
    Channel.Listener listener =
        new Channel.Listener() {
          @Override
          public void sessionLost() {
            lease.end(Loss.SESSION_ENDED);
          }

          @Override
          public void reconnected() {
            renewer.hurry();
          }

          @Override
          public void renewed(Json response) {
            lease.renew(Clock.now(), response);
          }
        };
    Channel open = new Channel(rpc, workers, ref, listener);
    lease.ended.onSet(open::close);
    channel = open;
    workers.start("renewal", renewer);
    open.start();
    opened.set(true);
  }

  private void supervise() {
    while (!lease.ended.isSet()) {
      try {
        // Parking does not count suspend, so the deadline is checked at every tick.
        lease.ended.awaitUninterruptibly(
            Math.max(Math.min(lease.remaining(), TICK), Clock.MILLISECOND));
        workers.recover();
        reportDropped();
        reportEndedThreads();
        if (rpc.isSuperseded()) {
          lease.end(Loss.RESTORED);
        }
        if (hasBeenIdleTooLong() && users.compareAndSet(0, RETIRED)) {
          lease.end(Loss.CLOSED);
        }
      } catch (Throwable t) {
        LockSupport.parkNanos(settings.maxBackoff());
      }
    }
  }

  /** A session does not linger in an outage, in which it would delay calls that do not wait. */
  private boolean hasBeenIdleTooLong() {
    long idle = Clock.now() - lastUsedAt;
    return idle > settings.interval() && (idle > linger || lease.isFailing());
  }

  /** Returns the last use of a session that has ended because it was idle. */
  OptionalLong retiredAfterUseAt() {
    return users.get() < RETIRED / 2 ? OptionalLong.of(lastUsedAt) : OptionalLong.empty();
  }

  // A handle can be collected while the method that acquired it still runs, so this frees nothing.
  private void reportDropped() {
    for (Reference<?> next = dropped.poll(); next != null; next = dropped.poll()) {
      Hold hold = ((HandleReference) next).hold;
      if (hold.isInUse()) {
        abandon(
            hold,
            "the grant of lock \""
                + hold.want.name()
                + "\" was garbage-collected without a release; it stays held until the client is"
                + " closed");
      }
    }
  }

  private void reportEndedThreads() {
    for (Hold hold : lease.holds()) {
      Thread owner = hold.owner;
      if (owner != null && !owner.isAlive() && !hold.finished) {
        hold.owner = null;
        abandon(
            hold,
            "thread "
                + Checks.quote(owner.getName())
                + " has ended without unlocking "
                + Checks.quote(hold.want.name())
                + "; the lock stays held until the client is closed");
      }
    }
  }

  /** Notes that nothing can release a hold any more. */
  private void abandon(Hold hold, String warning) {
    hold.endsWithWork = false;
    if (!closing) {
      workers.warn(warning);
    }
  }

  /** Tells the service, so that others need not wait for the TTL. */
  private void end(SessionRef ref) {
    LossReason reason = Objects.requireNonNull(lease.ended.get()).reason();
    if (reason == LossReason.SESSION_ENDED) {
      return;
    }
    if (reason != LossReason.CLOSED) {
      long stopped = Clock.now() + Settings.margin(settings.ttl()); // the work is still stopping
      while (Clock.now() < stopped && !aborted && (!closing || hasRunningWork())) {
        LockSupport.parkNanos(20 * Clock.MILLISECOND);
      }
    }
    if (lease.holds().stream().anyMatch(hold -> !hold.finished && hold.want.hasLockDelay())) {
      return; // an expiry starts the lock-delay, which EndSession would skip
    }
    if (ttl > settings.ttl() && hasRunningWork()) {
      return; // that work has asked to keep others out for the whole TTL
    }
    long deadline = Clock.now() + settings.ttl();
    BooleanSupplier cancelled = () -> aborted || Clock.now() > deadline;
    String body = "{" + ref.field() + "}";
    for (int failures = 0; !cancelled.getAsBoolean(); failures++) {
      try {
        rpc.call(Method.END_SESSION, body, rpc.sharedPool(), rpc.callTimeout(failures), cancelled);
        return;
      } catch (RpcException e) {
        if (!e.isTransient()) {
          return;
        }
        LockSupport.parkNanos(Backoff.after(failures + 1, settings.maxBackoff()));
      }
    }
  }
}
