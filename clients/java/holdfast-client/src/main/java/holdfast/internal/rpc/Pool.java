package holdfast.internal.rpc;

import holdfast.internal.config.Address;
import holdfast.internal.config.Credentials;
import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/** Idle connections, to any of the servers. */
public final class Pool {
  private static final int MAX_IDLE = 64;

  private final Deque<HttpConnection> idle = new ConcurrentLinkedDeque<>();

  /** Closes the idle connections. The pool stays usable. */
  public void clear() {
    for (HttpConnection next = idle.poll(); next != null; next = idle.poll()) {
      next.close();
    }
  }

  void clear(Endpoint endpoint) {
    closeIf(connection -> connection.endpoint.equals(endpoint));
  }

  /** Returns a connection that is ready for a call on this route. */
  @Nullable HttpConnection take(Route route, Credentials credentials) {
    return remove(c -> c.route == route && c.credentials == credentials && c.checkedAt != 0);
  }

  /** Returns a connection that may have been kept for long, and so needs a check. */
  @Nullable HttpConnection takeAny(Endpoint endpoint, Credentials credentials) {
    return remove(c -> c.endpoint.equals(endpoint) && c.credentials == credentials);
  }

  boolean reaches(Address address) {
    return idle.stream().anyMatch(connection -> connection.endpoint.address().equals(address));
  }

  /** Returns the route of the connection that was used last. */
  @Nullable Route route() {
    HttpConnection newest = idle.peek();
    return newest == null ? null : newest.route;
  }

  void moveTo(Pool other) {
    for (HttpConnection next = idle.poll(); next != null; next = idle.poll()) {
      other.put(next);
    }
  }

  /** Keeps a connection after its call, or closes it. */
  void put(HttpConnection connection) {
    if (!connection.isReusable()) {
      connection.close();
      return;
    }
    closeIf(other -> other.credentials != connection.credentials);
    idle.push(connection);
    HttpConnection oldest = idle.size() > MAX_IDLE ? idle.pollLast() : null;
    if (oldest != null) {
      oldest.close();
    }
  }

  private void closeIf(Predicate<HttpConnection> wanted) {
    for (HttpConnection next = remove(wanted); next != null; next = remove(wanted)) {
      next.close();
    }
  }

  @SuppressWarnings("ModifyCollectionInEnhancedForLoop") // a concurrent collection allows it
  private @Nullable HttpConnection remove(Predicate<HttpConnection> wanted) {
    for (HttpConnection connection : idle) {
      if (wanted.test(connection) && idle.remove(connection)) {
        return connection;
      }
    }
    return null;
  }
}
