package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/** Sends each call as an HTTP request. A wait occupies a thread and a connection. */
final class UnaryCarrier implements Carrier {
  private static final long LONGEST_RESEND_INTERVAL = 60 * Clock.SECOND;
  private static final long TURN = Clock.SECOND;

  private final Channel channel;
  private final Rpc rpc;
  private final Workers workers;
  private final SessionRef session;
  private final UnaryWaits waits;

  UnaryCarrier(Channel channel, Rpc rpc, Workers workers, SessionRef session) {
    this.channel = channel;
    this.rpc = rpc;
    this.workers = workers;
    this.session = session;
    waits = new UnaryWaits(workers, rpc.settings.maxBackoff(), this::attempt);
  }

  @Override
  public void send(Call call) {
    try {
      if (call.awaitedLock != null) {
        waits.add(call, call.awaitedLock);
      } else {
        workers.runShort(() -> deliver(call));
      }
    } catch (OutOfMemoryError e) {
      channel.failed(call, this, RpcException.unavailable("no thread could be started", e));
    }
  }

  private void deliver(Call call) {
    while (true) {
      try {
        attempt(call);
        return;
      } catch (Throwable t) {
        // The failure could not be recorded, so nothing else would send the call again.
        LockSupport.parkNanos(rpc.settings.maxBackoff());
      }
    }
  }

  /** Returns whether the call is a wait that has made way for another. */
  private boolean attempt(Call call) {
    try {
      if (call.awaitedLock != null) {
        return await(call);
      }
      if (call.isPendingOn(this)) {
        post(call, rpc.callTimeout(call.failures.get()), () -> !call.isPendingOn(this));
      }
    } catch (RpcException e) {
      channel.failed(call, this, e);
    } catch (RuntimeException | Error e) {
      channel.failed(call, this, RpcException.unavailable(e.toString(), e));
    }
    return false;
  }

  /**
   * Sends a wait. No notice confirms that it is queued, so it is sent again at growing intervals,
   * in case its connection has been dropped silently. That keeps its place in the queue.
   */
  private boolean await(Call call) throws RpcException {
    long interval = rpc.callTimeout(0);
    long turnEndsAt = Clock.now() + TURN;
    AtomicBoolean madeWay = new AtomicBoolean();
    while (call.isPendingOn(this) && !madeWay.get()) {
      long start = Clock.now();
      long resendAt = start + interval;
      BooleanSupplier stop =
          () -> {
            if (Clock.now() > turnEndsAt && waits.isCrowded()) {
              madeWay.set(true);
            }
            return madeWay.get() || !call.isPendingOn(this) || Clock.now() > resendAt;
          };
      try {
        post(call, Clock.FOREVER, stop);
      } catch (RpcException e) {
        if (madeWay.get() || Clock.now() - start > interval / 2) {
          call.failingSince = 0; // it has been waiting, not failing
        }
        if (!e.isTransient() || !stop.getAsBoolean()) {
          throw e;
        }
      }
      interval = Math.min(2 * interval, LONGEST_RESEND_INTERVAL);
    }
    return call.isPendingOn(this);
  }

  private void post(Call call, long timeout, BooleanSupplier cancelled) throws RpcException {
    String body = "{" + session.field() + "," + call.fields + "}";
    channel.succeeded(call, rpc.call(call.method, body, rpc.pool, timeout, cancelled));
  }
}
