package holdfast.internal.rpc;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Credentials;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * Supplies connections by rule C7 of the protocol: a kept one, or else a new one within the budget.
 * Each attempt has its own thread, so a slow one goes on after its caller has moved to another
 * server, and leaves its connection in the pool.
 */
final class Connections {
  private static final long ATTEMPT_TIMEOUT = 10 * Clock.SECOND;
  // An advertised address that drops packets must cost little.
  private static final long DOUBTFUL_TIMEOUT = 300 * Clock.MILLISECOND;
  private static final long SLICE = 100 * Clock.MILLISECOND;

  /** Makes the first request on a new connection, unless its server has just been checked. */
  @FunctionalInterface
  interface Greeter {
    void greet(HttpConnection connection, long timeout) throws IOException, RpcException;
  }

  private final Dialer dialer = new Dialer();
  private final Map<Endpoint, Target> targets = new ConcurrentHashMap<>();
  private final Workers workers;
  private final Resolver resolver;
  private final Pool pool;
  private final Greeter greeter;
  private final long ttl;

  Connections(long ttl, Workers workers, Resolver resolver, Pool pool, Greeter greeter) {
    this.ttl = ttl;
    this.workers = workers;
    this.resolver = resolver;
    this.pool = pool;
    this.greeter = greeter;
  }

  /** Returns a connection to the route's IP address, or to the first of its name's that answers. */
  HttpConnection obtain(Route route, Credentials credentials, long timeout)
      throws IOException, RpcException {
    InetAddress pinned = route.ip;
    List<InetAddress> ips =
        pinned != null ? List.of(pinned) : resolver.resolve(route.address, timeout);
    long share = route.doubtful ? DOUBTFUL_TIMEOUT : Math.max(timeout / ips.size(), timeout / 3);
    for (int i = 0; ; i++) {
      Target target = target(new Endpoint(route.address, ips.get(i)));
      try {
        HttpConnection connection = target.await(route, credentials, share, timeout);
        route.ip = ips.get(i);
        return connection;
      } catch (IOException | RpcException e) {
        resolver.demote(route.address, ips.get(i));
        if (target.hasAccepted() || i + 1 == ips.size()) {
          throw e;
        }
      } catch (InterruptedException e) {
        throw new InterruptedIOException("the call was interrupted");
      }
    }
  }

  void served(HttpConnection connection) {
    target(connection.endpoint).budget.refill();
  }

  /** Closes a connection that broke or fell silent, and the idle ones that may share its fault. */
  void broke(HttpConnection connection) {
    connection.close();
    target(connection.endpoint).budget.charge();
    pool.clear(connection.endpoint);
  }

  /** Gives up a connection that works, if the budget then allows a new one. */
  void replace(HttpConnection connection) {
    // The connection that is given up is charged too.
    long debt = target(connection.endpoint).budget.debt() + Budget.refillTime(ttl);
    if (!new AddressState(ttl, debt, true, true, List.of(), false, List.of()).decide().reuse()) {
      broke(connection);
    }
  }

  boolean isClosed() {
    return dialer.isClosed();
  }

  void close() {
    dialer.close();
  }

  private Target target(Endpoint endpoint) {
    return targets.computeIfAbsent(endpoint, Target::new);
  }

  /** One new connection, until its first response. Its target's monitor guards it. */
  private static final class Attempt {
    final long startedAt = Clock.now();
    final WatchedSocket socket;
    final Credentials credentials;
    volatile boolean ended; // other targets read it too
    @Nullable RpcException failure;

    Attempt(WatchedSocket socket, Credentials credentials) {
      this.socket = socket;
      this.credentials = credentials;
    }
  }

  /** The attempts at one endpoint, and the callers that wait for them. */
  private final class Target {
    final Budget budget = new Budget(ttl);
    private final Endpoint endpoint;
    private final List<Attempt> unanswered = new ArrayList<>();
    private volatile @Nullable Attempt latest;

    Target(Endpoint endpoint) {
      this.endpoint = endpoint;
    }

    synchronized boolean hasAccepted() {
      Attempt attempt = latest;
      return attempt != null && attempt.socket.isConnected();
    }

    synchronized HttpConnection await(
        Route route, Credentials credentials, long acceptTimeout, long timeout)
        throws IOException, RpcException, InterruptedException {
      Attempt awaited = null;
      long waited = 0;
      while (!isClosed()) {
        if (awaited != null && awaited.failure != null && awaited.credentials == credentials) {
          throw awaited.failure;
        }
        HttpConnection kept = pool.takeAny(endpoint, credentials);
        if (kept != null) {
          return kept;
        }
        boolean pending = awaited != null && !awaited.ended;
        if (waited >= (hasAccepted() ? timeout : acceptTimeout)) {
          throw new SocketTimeoutException();
        }
        if (!pending && mayDial()) {
          awaited = start(route, credentials);
        } else if (!pending) {
          awaited = unanswered.isEmpty() ? null : unanswered.get(unanswered.size() - 1);
        }
        long since = Clock.now();
        NANOSECONDS.timedWait(this, SLICE);
        // The budget, a pause of this process and its part of a handshake are no server's fault.
        if (awaited != null && awaited.socket.isWaiting()) {
          waited += Math.min(Clock.now() - since, SLICE);
        }
      }
      throw new IOException("the client is closed");
    }

    /** Returns the latest attempt if it is an unanswered TLS handshake. It takes no monitor. */
    private @Nullable Attempt handshake() {
      Attempt attempt = latest;
      if (attempt == null || attempt.ended || attempt.credentials.tls() == null) {
        return null;
      }
      return attempt.socket.isConnected() ? attempt : null;
    }

    /** Returns whether a new connection is due, for a caller that has found no kept one. */
    private boolean mayDial() {
      long now = Clock.now();
      List<Long> ages =
          budget.isResponsive()
              ? List.of()
              : unanswered.stream().map(attempt -> now - attempt.startedAt).toList();
      List<Long> rivals = new ArrayList<>();
      if (handshake() != null) {
        for (Target other : targets.values()) {
          Attempt rival = other.handshake();
          if (rival != null && !other.endpoint.equals(endpoint)) {
            rivals.add(now - rival.startedAt);
          }
        }
      }
      var state = new AddressState(ttl, budget.debt(), false, false, ages, false, rivals);
      return state.decide().delay() == 0;
    }

    private Attempt start(Route route, Credentials credentials) {
      Attempt attempt = new Attempt(dialer.newSocket(ATTEMPT_TIMEOUT), credentials);
      workers.start("dialer", () -> run(attempt, route));
      unanswered.add(attempt);
      latest = attempt;
      return attempt;
    }

    private void run(Attempt attempt, Route route) {
      HttpConnection connection = null;
      RpcException failure = null;
      try {
        try {
          connection =
              dialer.connect(attempt.socket, route, endpoint, attempt.credentials, ATTEMPT_TIMEOUT);
          greeter.greet(connection, ATTEMPT_TIMEOUT);
        } catch (IOException e) {
          failure = RpcException.ofNetwork(endpoint.address(), e);
        } catch (RpcException e) {
          failure = e;
        } catch (RuntimeException | Error e) {
          failure = RpcException.unavailable(endpoint.address() + ": " + e, e);
        } finally {
          end(attempt, connection, failure);
        }
      } catch (OutOfMemoryError e) {
        // The callers make another attempt.
      }
    }

    private synchronized void end(
        Attempt attempt, @Nullable HttpConnection connection, @Nullable RpcException failure) {
      unanswered.remove(attempt);
      attempt.ended = true;
      attempt.failure = failure;
      notifyAll();
      if (connection != null && connection.isReusable()) {
        budget.attemptAnswered();
        pool.put(connection);
        return;
      }
      // The greeter has charged a connection that it replaced.
      boolean replaced = connection != null && attempt.socket.isClosed();
      if (failure != null && attempt.socket.isConnected() && !replaced) {
        budget.charge();
      }
      attempt.socket.close();
    }
  }
}
