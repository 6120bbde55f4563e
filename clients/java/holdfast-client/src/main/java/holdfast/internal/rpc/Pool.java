package holdfast.internal.rpc;

import holdfast.internal.config.Credentials;
import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import org.jspecify.annotations.Nullable;

/** Idle connections for unary calls. */
public final class Pool {
  private static final int MAX_IDLE = 64;

  private final Deque<HttpConnection> idle = new ConcurrentLinkedDeque<>();

  /** Closes the idle connections. The pool stays usable. */
  public void clear() {
    for (HttpConnection next = idle.poll(); next != null; next = idle.poll()) {
      next.close();
    }
  }

  @Nullable HttpConnection take(Route route, Credentials credentials) {
    for (HttpConnection next = idle.poll(); next != null; next = idle.poll()) {
      if (next.route == route && next.credentials == credentials) {
        return next;
      }
      next.close();
    }
    return null;
  }

  /** Keeps a connection after its call, or closes it. */
  void put(HttpConnection connection) {
    if (connection.isReusable() && idle.size() < MAX_IDLE) {
      idle.push(connection);
    } else {
      connection.close();
    }
  }
}
