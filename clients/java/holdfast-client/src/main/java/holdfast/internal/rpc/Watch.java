package holdfast.internal.rpc;

import java.io.IOException;
import java.net.SocketTimeoutException;

/** Decides how long a read goes on waiting. */
@FunctionalInterface
interface Watch {
  /**
   * Runs after each read, and at short intervals during one. It throws to end the call.
   *
   * @param nanos the time spent waiting since the previous run, without pauses of this process
   * @param heard whether bytes have arrived
   */
  void waited(long nanos, boolean heard) throws IOException;

  /** Returns a watch that limits the total wait of a call, however slowly its bytes arrive. */
  static Watch limit(long timeout) {
    return new Watch() {
      private long total;

      @Override
      public void waited(long nanos, boolean heard) throws IOException {
        if (total >= timeout || (total + nanos >= timeout && !heard)) {
          throw new SocketTimeoutException();
        }
        total += nanos;
      }
    };
  }
}
