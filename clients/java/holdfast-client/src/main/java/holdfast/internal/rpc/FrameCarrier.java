package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import java.io.IOException;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;

/**
 * Sends calls as lines on one upgraded connection.
 *
 * <p>One thread writes all that has been queued at once, so concurrent callers share writes. The
 * callers never touch the socket: a write can block, and interrupting a virtual thread in one would
 * close the connection.
 */
final class FrameCarrier implements Carrier, AutoCloseable {
  private static final long ATTACH_ID = 1;
  private static final long PROBE_ID = 2;
  static final long FIRST_CALL_ID = 3;

  private static final String PROBE = "{\"id\":\"" + PROBE_ID + "\",\"keepAlives\":{}}\n";
  private static final int MAX_BATCH_CHARS = 64 << 10;

  private final Channel channel;
  private final Rpc rpc;
  private final SessionRef session;
  private final HttpConnection connection;
  private final Queue<Call> outbox = new ConcurrentLinkedQueue<>();
  private final AtomicBoolean probeWanted = new AtomicBoolean();
  private volatile @Nullable Thread writer;
  private volatile boolean closed;

  // The reading thread's state.
  private long quiet;
  private boolean probing;
  private boolean proven;
  private boolean outdated;
  private long checkedAt;

  FrameCarrier(Channel channel, Rpc rpc, SessionRef session, HttpConnection connection) {
    this.channel = channel;
    this.rpc = rpc;
    this.session = session;
    this.connection = connection;
  }

  @Override
  public void send(Call call) {
    call.sentAt = Clock.now();
    call.acknowledged = false;
    outbox.add(call);
    LockSupport.unpark(writer);
  }

  /**
   * Attaches the session, and serves the connection. It returns only when the client has a new
   * certificate, and otherwise ends by throwing.
   */
  void run(Workers workers, String attachFields) throws RpcException {
    try {
      connection.watch(this::waited);
      connection.write(
          "{\"id\":\"" + ATTACH_ID + "\",\"attach\":{" + session.field() + attachFields + "}}\n");
      workers.start("writer", this::writeAll);
      while (true) {
        dispatch(connection.in.frame());
      }
    } catch (IOException e) {
      if (outdated) {
        return;
      }
      if (!closed) {
        rpc.servers.failed(connection.route);
      }
      throw RpcException.ofNetwork(connection.route.address, e);
    } finally {
      if (!closed) {
        rpc.connections.broke(connection);
      }
      if (proven) {
        rpc.connections.served(connection);
      }
    }
  }

  /** Returns whether the service has settled or queued a call on this connection. */
  boolean isProven() {
    return proven;
  }

  /** Returns whether the connection was given up for a new certificate. */
  boolean isOutdated() {
    return outdated;
  }

  @Override
  public void close() {
    closed = true;
    LockSupport.unpark(writer);
    connection.close();
  }

  private void writeAll() {
    writer = Thread.currentThread();
    try (connection) {
      StringBuilder batch = new StringBuilder();
      while (!closed) {
        batch.setLength(0);
        if (probeWanted.getAndSet(false)) {
          batch.append(PROBE);
        }
        while (batch.length() < MAX_BATCH_CHARS && !outbox.isEmpty()) {
          encode(outbox.remove(), batch);
        }
        if (batch.isEmpty()) {
          LockSupport.park(this);
        } else {
          connection.write(batch.toString());
        }
      }
    } catch (Throwable t) {
      // The reader finds the connection closed, and the channel sends every call again.
    }
  }

  private void encode(Call call, StringBuilder batch) {
    if (call.isPendingOn(this)) {
      batch.append("{\"id\":\"").append(call.id).append("\",\"").append(call.method.frame);
      batch.append("\":{").append(session.attachedField()).append(',');
      batch.append(call.fields).append("}}\n");
    }
  }

  private void dispatch(Json frame) throws RpcException {
    long id = frame.number("id");
    RpcException error =
        frame.has("error")
            ? RpcException.ofFrame(connection.route.address, frame.object("error"))
            : null;
    if (id >= FIRST_CALL_ID) {
      Call call = channel.find(id);
      if (call != null) {
        answer(call, frame, error);
      }
    } else if (error != null) {
      throw leave(error, id == ATTACH_ID);
    } else if (id == ATTACH_ID) {
      rpc.servers.succeeded(connection.route);
    } else if (frame.has("members")) {
      rpc.servers.setMembers(frame.object("members").texts("addresses"));
    }
  }

  private void answer(Call call, Json frame, @Nullable RpcException error) throws RpcException {
    if (error == null) {
      proven = true;
      if (frame.has("queued")) {
        channel.queued(call);
      } else if (frame.has(call.method.frame)) {
        channel.succeeded(call, frame.object(call.method.frame));
      }
      return;
    }
    if (error.isDenied() && !call.reauthenticated && rpc.hasAlternative(connection.credentials)) {
      call.reauthenticated = true;
      throw leave(error, false);
    }
    if (error.isTransient() && !error.leaderAddress().isEmpty()) {
      throw leave(error, false);
    }
    if (error.isTransient()) {
      probe(); // only a member that no longer leads is a reason to reconnect
    }
    call.acknowledged = true;
    channel.failed(call, this, error);
  }

  /** Returns the exception that ends this connection, and picks the next server. */
  private RpcException leave(RpcException error, boolean concernsSession) {
    if (error.isDenied()) {
      rpc.rotation.failed(connection.credentials);
    } else if (!error.isSessionLost() && !rpc.servers.follow(error.leaderAddress())) {
      rpc.servers.failed(connection.route);
    }
    boolean decisive = concernsSession && (error.isSessionLost() || error.isDenied());
    return decisive ? error : RpcException.unavailable(error.getMessage(), null);
  }

  private void probe() {
    if (!probing) {
      probing = true;
      probeWanted.set(true);
      LockSupport.unpark(writer);
    }
  }

  /** Notices a server that is silent or deposed, a lost call, and a new certificate. */
  private void waited(long nanos, boolean heard) throws IOException {
    if (heard && probing) {
      connection.route.suspect = false;
    }
    if (heard || !(channel.hasPending() || connection.route.suspect)) {
      quiet = 0;
      probing = false;
    } else {
      quiet += nanos;
    }
    if (quiet >= Rpc.PROBE_AFTER) {
      probe();
    }
    if (quiet >= Rpc.PROBE_AFTER + rpc.probeTimeout() || (!heard && connection.route.silent)) {
      rpc.servers.timedOut(connection.route);
      throw new SocketTimeoutException();
    }
    long now = Clock.now();
    if (now - checkedAt > Clock.SECOND) {
      // After a pause of this process, the answers may still be unread.
      boolean paused = now - checkedAt > 2 * Clock.SECOND;
      checkedAt = now;
      if (!paused && channel.hasOverdue(this)) {
        throw new SocketTimeoutException();
      }
      // The server would close this connection once the old certificate's authority is removed.
      if (rpc.rotation.hasReplacedCertificate(connection.credentials)) {
        outdated = true;
        close();
        throw new SocketException("the client's certificate has changed");
      }
    }
  }
}
