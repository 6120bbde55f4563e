package holdfast.internal.rpc;

import holdfast.internal.Clock;
import java.io.FilterInputStream;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.util.Set;

/** A socket whose reads report to a {@link Watch}. It lies below TLS, so it sees every read. */
final class WatchedSocket extends Socket {
  private static final int SLICE_MILLIS = 250;

  private final Set<WatchedSocket> open;
  private volatile Watch watch;
  private volatile boolean answered;
  private volatile boolean waiting;

  /** Creates an unconnected socket, which is in the set until it is closed. */
  WatchedSocket(Set<WatchedSocket> open, Watch watch) {
    super(Proxy.NO_PROXY);
    this.open = open;
    this.watch = watch;
    open.add(this);
  }

  void watch(Watch watch) {
    this.watch = watch;
  }

  /** Records that the server has answered a request, and so has accepted the handshake. */
  void answered() {
    answered = true;
  }

  /** Returns whether a thread is waiting for the server. */
  boolean isWaiting() {
    return waiting;
  }

  @Override
  public void connect(SocketAddress address, int timeoutMillis) throws IOException {
    waiting = true;
    super.connect(address, timeoutMillis);
    waiting = false;
  }

  @Override
  public OutputStream getOutputStream() throws IOException {
    return new FilterOutputStream(super.getOutputStream()) {
      @Override
      public void write(byte[] buffer, int offset, int length) throws IOException {
        try {
          out.write(buffer, offset, length);
        } catch (SocketException e) {
          // A server that rejects a certificate sends an alert and closes. The read that follows
          // reports that alert, or else the broken connection.
          if (answered) {
            throw e;
          }
        }
      }
    };
  }

  @Override
  public InputStream getInputStream() throws IOException {
    setSoTimeout(SLICE_MILLIS);
    return new FilterInputStream(super.getInputStream()) {
      @Override
      public int read() throws IOException {
        byte[] one = new byte[1];
        return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
      }

      @Override
      public int read(byte[] buffer, int offset, int length) throws IOException {
        long slice = SLICE_MILLIS * Clock.MILLISECOND;
        waiting = true;
        while (true) {
          long start = System.nanoTime();
          int count;
          try {
            count = in.read(buffer, offset, length);
          } catch (SocketTimeoutException e) {
            watch.waited(slice, false);
            continue;
          }
          waiting = false;
          watch.waited(Math.min(System.nanoTime() - start, slice), true);
          return count;
        }
      }
    };
  }

  @Override
  @SuppressWarnings(
      "UnsynchronizedOverridesSynchronized") // another thread may close it at any time
  public void close() {
    open.remove(this);
    try {
      super.close();
    } catch (IOException e) {
      // The descriptor is released in any case.
    }
  }
}
