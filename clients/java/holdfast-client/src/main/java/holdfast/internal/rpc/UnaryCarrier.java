package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import java.util.function.BooleanSupplier;

/** Sends each call as an HTTP request. A wait occupies a thread and a connection. */
final class UnaryCarrier implements Carrier {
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
    if (!call.isPendingOn(this)) {
      return;
    }
    long start = Clock.now();
    call.sentAt = start;
    // A wait is sent again once per TTL, in case a middlebox has silently dropped its connection.
    BooleanSupplier cancelled =
        () -> !call.isPendingOn(this) || (call.waits && Clock.now() - start > rpc.settings.ttl());
    long timeout = call.waits ? Clock.FOREVER : rpc.callTimeout(call.failures);
    try {
      String body = "{" + session.field() + "," + call.fields + "}";
      channel.succeeded(call, rpc.call(call.method, body, rpc.pool, timeout, cancelled));
    } catch (RpcException e) {
      channel.failed(call, this, e);
    } catch (RuntimeException | OutOfMemoryError e) {
      channel.failed(call, this, RpcException.unavailable(e.toString(), e));
    }
  }
}
