package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Credentials;
import holdfast.internal.config.Settings;
import java.io.IOException;
import java.io.InterruptedIOException;

/** Checks that connections lead to a member of the service, and gives up routes that do not. */
final class Connector {
  private static final long FRESH_TIME = 250 * Clock.MILLISECOND;

  final Connections connections;
  private final Servers servers;
  private final ServiceIdentity identity;
  private final Pool pool;

  Connector(
      Settings settings,
      Workers workers,
      Resolver resolver,
      Servers servers,
      ServiceIdentity identity,
      Pool pool) {
    this.servers = servers;
    this.identity = identity;
    this.pool = pool;
    connections = new Connections(settings.ttl(), workers, resolver, pool, this::greet);
  }

  long probeTimeout() {
    return servers.stretch(Rpc.PROBE_TIMEOUT);
  }

  /** Returns a kept or a new connection that has just been found to lead to this service. */
  HttpConnection connect(Route route, Credentials credentials) throws RpcException {
    try {
      while (true) {
        HttpConnection connection = connections.obtain(route, credentials, probeTimeout());
        if (connection.route != route) {
          connection.route = route;
          connection.checkedAt = 0;
        }
        if (recheck(connection)) {
          return connection;
        }
      }
    } catch (IOException e) {
      throw unreachable(route, RpcException.ofNetwork(route.address, e));
    } catch (RpcException e) {
      throw e.isTransient() ? unreachable(route, e) : e;
    }
  }

  /** Returns false if the server closed the connection while it was idle. */
  private boolean recheck(HttpConnection connection) throws IOException, RpcException {
    try {
      if (connection.checkedAt == 0 || Clock.now() - connection.checkedAt > FRESH_TIME) {
        checkStatus(connection, probeTimeout());
      }
      return true;
    } catch (RpcException e) {
      pool.put(connection);
      throw e;
    } catch (IOException e) {
      connections.broke(connection);
      if (e instanceof InterruptedIOException) {
        silent(connection.route);
        throw e;
      }
      return false;
    }
  }

  /** Spares a burst of connections their checks. Every call names the incarnation anyway. */
  private void greet(HttpConnection connection, long timeout) throws IOException, RpcException {
    if (connection.route.wasHeardWithin(Rpc.PROBE_AFTER)) {
      connection.checkedAt = Clock.now();
    } else {
      checkStatus(connection, timeout);
    }
  }

  private Json checkStatus(HttpConnection connection, long timeout)
      throws IOException, RpcException {
    Route route = connection.route;
    Json status;
    connection.checkedAt = 0;
    try {
      Watch watch = Watch.limit(timeout);
      status = Rpc.decode(route, connection.post(Method.GET_STATUS.path, "", "{}", watch));
      identity.check(route.address, status);
    } catch (RpcException e) {
      if (!servers.isMember(route.address)) {
        connections.replace(connection); // a load balancer may choose a better member
      }
      throw e;
    }
    route.heardAt = Clock.now();
    connection.checkedAt = Clock.now();
    route.leaderless = !status.has("leaderId");
    if (!route.leaderless) {
      servers.reachable(route.address);
    }
    return status;
  }

  private RpcException unreachable(Route route, RpcException error) {
    identity.missed(route.address);
    // A slow handshake ends no call, because a busy server serves its open connections first.
    if (!error.isTimeout() || !route.wasHeardWithin(Rpc.PROBE_TIMEOUT)) {
      servers.unreachable(route);
    }
    return error;
  }

  private void silent(Route route) {
    if (!route.wasHeardWithin(Rpc.PROBE_TIMEOUT)) {
      servers.timedOut(route);
    }
  }

  /** Gives a route up if its server does not answer, or knows no leader. */
  void probe(Route route, Credentials credentials) {
    if (route.silent || !route.probing.compareAndSet(false, true)) {
      return;
    }
    HttpConnection connection = null;
    try {
      connection = pool.take(route, credentials);
      connection = connection != null ? connection : connect(route, credentials);
      if (!checkStatus(connection, probeTimeout()).has("leaderId")) {
        route.silent = true;
      }
    } catch (IOException e) {
      if (e instanceof InterruptedIOException) {
        silent(route);
      }
    } catch (RpcException e) {
      // Other failures reach the calls themselves.
      if (e.isTimeout()) {
        silent(route);
      }
    } finally {
      route.probing.set(false);
      if (connection != null) {
        pool.put(connection);
      }
    }
  }
}
