package holdfast.internal.session;

import holdfast.internal.Backoff;
import holdfast.internal.Clock;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.Pool;
import holdfast.internal.rpc.Rpc;
import holdfast.internal.rpc.RpcException;
import holdfast.internal.rpc.SessionRef;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;

/** Renews a lease until it ends, on a thread and a connection that serve nothing else. */
final class Renewer implements Runnable {
  private final Settings settings;
  private final Rpc rpc;
  private final Pool pool;
  private final Lease lease;
  private final String body;
  private final boolean forTerm;
  private final AtomicBoolean hurried = new AtomicBoolean();
  private volatile @Nullable Thread thread;
  private long dueAt;
  private boolean isOwed; // a hurried renewal has not succeeded yet
  private int failures;
  private int timeouts;

  Renewer(
      Settings settings,
      Rpc rpc,
      Pool pool,
      Lease lease,
      SessionRef session,
      long openedAt,
      boolean forTerm) {
    this.forTerm = forTerm;
    this.settings = settings;
    this.rpc = rpc;
    this.pool = pool;
    this.lease = lease;
    body = "{" + session.field() + "}";
    dueAt = openedAt + settings.interval();
    lease.ended.onSet(this::hurry);
  }

  /**
   * Sends the next keepalive now. A new leader suspects sessions that it has not heard, and a crash
   * of the engine can bring back a released grant.
   */
  void hurry() {
    hurried.set(true);
    LockSupport.unpark(thread);
  }

  @Override
  public void run() {
    thread = Thread.currentThread();
    while (!lease.ended.isSet()) {
      try {
        long pause = dueAt - Clock.now();
        if (hurried.getAndSet(false)) {
          isOwed = true;
          renew();
        } else if (pause <= 0 && !isOwed && maySkip() && holdsAreIntact()) {
          dueAt = Clock.now() + settings.interval();
        } else if (pause <= 0) {
          renew();
        } else {
          Thread.interrupted(); // a stray interrupt would make every pause end at once
          LockSupport.parkNanos(this, Math.min(pause, Clock.SECOND));
        }
      } catch (Throwable t) {
        // An OutOfMemoryError can reach any thread, and the application may well survive it.
        LockSupport.parkNanos(this, settings.maxBackoff());
      }
    }
    pool.clear();
  }

  /** Returns whether the lease is for a term, and covers its holds without a renewal. */
  boolean maySkip() {
    // A job then survives the same pauses and outages as the holder of an ordinary lease.
    long reserve = settings.ttl() - Settings.margin(settings.ttl());
    return forTerm && lease.outlastsHolds(reserve);
  }

  /** Looks for a revocation without a keepalive, which would prolong the lease. */
  private boolean holdsAreIntact() {
    try {
      for (Hold hold : lease.holds()) {
        String request = "{\"lock\":" + Json.quote(hold.want.name()) + ",\"queueLimit\":1}";
        Json state =
            rpc.call(Method.GET_LOCK, request, pool, rpc.callTimeout(1), lease.ended::isSet);
        if (state.object("lock").objects("holders").stream()
            .noneMatch(each -> each.number("grant") == hold.number && !each.flag("revoked"))) {
          return false;
        }
      }
      return true;
    } catch (RpcException e) {
      return false;
    }
  }

  private void renew() {
    if (lease.remaining() == 0) {
      return;
    }
    long sentAt = Clock.now();
    // A longer timeout would leave no time for another attempt.
    long timeout = rpc.callTimeout(Math.min(timeouts, 1));
    try {
      lease.renew(sentAt, rpc.call(Method.KEEP_ALIVE, body, pool, timeout, lease.ended::isSet));
      dueAt = sentAt + settings.interval();
      isOwed = false;
      failures = 0;
      timeouts = 0;
    } catch (RpcException e) {
      if (e.isSessionLost()) {
        lease.end(Loss.SESSION_ENDED);
      }
      lease.renewalFailed(e.getMessage());
      timeouts += e.isTimeout() ? 1 : 0;
      dueAt = Clock.now() + Backoff.after(++failures, settings.maxBackoff());
    }
  }
}
