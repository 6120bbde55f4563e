package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import java.util.function.BooleanSupplier;

/** Sends each call as an HTTP request. A wait occupies a thread and a connection. */
final class UnaryCarrier implements Carrier {
  private static final long LONGEST_RESEND_INTERVAL = 60 * Clock.SECOND;

  private final Channel channel;
  private final Rpc rpc;
  private final Workers workers;
  private final SessionRef session;

  UnaryCarrier(Channel channel, Rpc rpc, Workers workers, SessionRef session) {
    this.channel = channel;
    this.rpc = rpc;
    this.workers = workers;
    this.session = session;
  }

  @Override
  public void send(Call call) {
    try {
      if (call.waits) {
        workers.runLong(() -> attempt(call));
      } else {
        workers.runShort(() -> attempt(call));
      }
    } catch (OutOfMemoryError e) {
      channel.failed(call, this, RpcException.unavailable("no thread could be started", e));
    }
  }

  private void attempt(Call call) {
    try {
      if (call.waits) {
        await(call);
      } else if (call.isPendingOn(this)) {
        post(call, rpc.callTimeout(call.failures.get()), () -> !call.isPendingOn(this));
      }
    } catch (RpcException e) {
      channel.failed(call, this, e);
    } catch (RuntimeException | OutOfMemoryError e) {
      channel.failed(call, this, RpcException.unavailable(e.toString(), e));
    }
  }

  /**
   * Sends a wait. No notice confirms that it is queued, so it is sent again at growing intervals,
   * in case its connection has been dropped silently. That keeps its place in the queue.
   */
  private void await(Call call) throws RpcException {
    long interval = rpc.callTimeout(0);
    while (call.isPendingOn(this)) {
      long start = Clock.now();
      long resendAt = start + interval;
      try {
        post(call, Clock.FOREVER, () -> !call.isPendingOn(this) || Clock.now() > resendAt);
      } catch (RpcException e) {
        if (Clock.now() - start > interval / 2) {
          call.failingSince = 0; // it has been waiting, not failing
        }
        if (!e.isTransient() || Clock.now() <= resendAt) {
          throw e;
        }
      }
      interval = Math.min(2 * interval, LONGEST_RESEND_INTERVAL);
    }
  }

  private void post(Call call, long timeout, BooleanSupplier cancelled) throws RpcException {
    String body = "{" + session.field() + "," + call.fields + "}";
    channel.succeeded(call, rpc.call(call.method, body, rpc.pool, timeout, cancelled));
  }
}
