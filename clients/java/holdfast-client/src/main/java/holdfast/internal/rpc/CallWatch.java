package holdfast.internal.rpc;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.util.function.BooleanSupplier;

/**
 * Ends a call that is cancelled or out of time, or whose server has stopped. A slow disk delays
 * calls but not GetStatus, so a probe tells the two apart long before the timeout.
 */
final class CallWatch implements Watch {
  private final Route route;
  private final Runnable probe;
  private final Watch limit;
  private final BooleanSupplier cancelled;
  private long quiet;

  CallWatch(Route route, long timeout, BooleanSupplier cancelled, Runnable probe) {
    this.route = route;
    this.probe = probe;
    this.limit = Watch.limit(timeout);
    this.cancelled = cancelled;
  }

  @Override
  public void waited(long nanos, boolean heard) throws IOException {
    limit.waited(nanos, heard);
    if (heard) {
      return;
    }
    if (cancelled.getAsBoolean()) {
      throw new InterruptedIOException("the call was cancelled");
    }
    // A failed probe ends the call only after another read, as the answer may have come since.
    if (route.silent) {
      throw new SocketTimeoutException();
    }
    quiet += nanos;
    if (quiet >= Rpc.PROBE_AFTER && !route.wasHeardWithin(Rpc.PROBE_AFTER)) {
      probe.run();
    }
  }
}
