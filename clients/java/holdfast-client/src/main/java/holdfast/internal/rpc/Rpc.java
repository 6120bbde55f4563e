package holdfast.internal.rpc;

import holdfast.internal.Backoff;
import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Address;
import holdfast.internal.config.Credentials;
import holdfast.internal.config.Rotation;
import holdfast.internal.config.Settings;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Makes unary calls and upgrades, and moves on to another server after a failure. Its calls block,
 * and run only on the client's own threads.
 */
public final class Rpc {
  /** How long a server may be quiet before it is asked for a sign of life. */
  static final long PROBE_AFTER = 750 * Clock.MILLISECOND;

  static final long PROBE_TIMEOUT = Clock.SECOND;
  private static final long MAX_CALL_TIMEOUT = 10 * Clock.SECOND;
  private static final long SEARCH_TIME = 5 * Clock.SECOND;
  private static final long ADOPTION_DELAY = 3 * Clock.SECOND;
  private static final long UPGRADE_PAUSE = 60 * Clock.SECOND;
  // The least time between two streams through a follower.
  private static final long FORWARD_INTERVAL = 2 * Clock.SECOND;
  private static final String PROTOCOL = "holdfast-frames/1";

  final Settings settings;
  final Servers servers;
  final Rotation rotation;
  final Pool pool = new Pool();
  final @Nullable LocalService local;
  final @Nullable Engine engine;
  final Connections connections;
  private final Connector connector;
  private final ServiceIdentity identity;
  private volatile String unreached = "";
  private volatile long upgradeAt;
  private volatile long forwardAt;

  @FunctionalInterface
  private interface Attempt<T> {
    T run(Credentials credentials) throws RpcException;
  }

  /**
   * The response to a call.
   *
   * @param message the response
   * @param sentAt a time before the successful attempt was sent
   */
  public record Answer(Json message, long sentAt) {}

  /**
   * Loads the credentials, and makes no connection. A local service or an engine replaces the
   * servers.
   */
  public Rpc(
      Settings settings, Workers workers, @Nullable LocalService local, @Nullable Engine engine) {
    Resolver resolver = new Resolver(workers, InetAddress::getAllByName);
    this.local = local;
    this.engine = engine;
    this.settings = settings;
    rotation = new Rotation(settings.credentials(), workers::warn);
    servers = new Servers(settings, resolver, pool);
    identity = new ServiceIdentity(settings);
    connector = new Connector(settings, workers, resolver, servers, identity, pool);
    connections = connector.connections;
  }

  /** Returns whether the service has ever answered, so that its address is known to be right. */
  public boolean hasReachedService() {
    return engine != null ? engine.hasAnswered() : !identity.header().isEmpty();
  }

  /**
   * Returns whether a restored service has taken over, and may be granting this client's locks. The
   * delay keeps a short fault from costing a lock while a restored copy runs beside the service.
   */
  public boolean isSuperseded() {
    return identity.isSuperseded(servers.known(), ADOPTION_DELAY);
  }

  /** Returns the pool for calls that need no connection of their own. */
  public Pool sharedPool() {
    return pool;
  }

  /** Returns the timeout of an attempt, which grows with the failures before it. */
  public long callTimeout(int failures) {
    return Math.min(settings.interval(), MAX_CALL_TIMEOUT) << Math.min(failures, 2);
  }

  /** Makes one attempt of a call. It fails early if the server turns out to be silent. */
  public Json call(Method method, String body, Pool from, long timeout, BooleanSupplier cancelled)
      throws RpcException {
    if (local != null) {
      return local.call(method, Json.ofRequest(body));
    }
    if (engine != null) {
      return engine.call(method, Json.ofRequest(body), timeout);
    }
    Route route = routeOf(from);
    return withCredentials(
        credentials -> {
          try {
            Json response = post(route, credentials, method, body, from, timeout, cancelled);
            servers.succeeded(route);
            identity.answered();
            return response;
          } catch (RpcException e) {
            if (e.isTransient() && !cancelled.getAsBoolean()) {
              // Without a cause it is a refusal, which has been dealt with.
              if (e.getCause() != null) {
                servers.failed(route);
              }
              if (from != pool && route != servers.current()) {
                from.moveTo(pool);
              }
            }
            throw e;
          }
        });
  }

  /** A reserved connection that works is worth more than a shorter way to the leader. */
  private Route routeOf(Pool from) {
    Route own = from == pool ? null : from.route();
    if (own == null) {
      return servers.current();
    }
    if (own.silent) {
      from.moveTo(pool);
      return servers.current();
    }
    return own;
  }

  /**
   * Repeats a call that needs no session for about five seconds, on all servers. It gives up at
   * once if the settings are wrong for every configured server.
   *
   * @param mayAdopt whether the client has no session, and so may move to a replaced service
   * @param progress receives the error to report if the caller stops waiting
   */
  public Answer search(
      Method method,
      String body,
      Pool from,
      BooleanSupplier cancelled,
      BooleanSupplier mayAdopt,
      Consumer<RpcException> progress)
      throws RpcException {
    Map<Address, RpcException> failures = new LinkedHashMap<>();
    servers.prefetch();
    long spent = 0;
    for (int attempt = 1, timeouts = 0; ; attempt++) {
      Address address = routeOf(from).address;
      long sentAt = Clock.now();
      try {
        long timeout = Math.max(callTimeout(timeouts), Clock.SECOND);
        return new Answer(call(method, body, from, timeout, cancelled), sentAt);
      } catch (RpcException e) {
        if (!e.isTransient() || cancelled.getAsBoolean() || connections.isClosed()) {
          throw e;
        }
        failures.put(address, e);
        timeouts += e.isTimeout() ? 1 : 0;
        RpcException summary = summarize(failures, e);
        progress.accept(summary);
        long pause = Backoff.after(attempt, settings.maxBackoff());
        // A pause of this process, or one silent server, must leave time for the others.
        spent += Math.min(Clock.now() - sentAt, 2 * PROBE_TIMEOUT) + pause;
        boolean triedAll = attempt >= settings.addresses().size();
        if (spent >= ADOPTION_DELAY && mayAdopt.getAsBoolean() && identity.adoptReplacement()) {
          servers.reset();
          spent = 0;
        } else if (summary.isMisconfigured() || (spent >= SEARCH_TIME && triedAll)) {
          throw summary;
        }
        LockSupport.parkNanos(pause);
      }
    }
  }

  /** Ends every call, and refuses new ones. */
  public void close() {
    connections.close();
    if (engine != null) {
      engine.close();
    }
  }

  long probeTimeout() {
    return connector.probeTimeout();
  }

  boolean hasAlternative(Credentials used) {
    return rotation.alternative(used) != null;
  }

  /** Learns the members without the multiplexed connection, if the service tells them. */
  void learnMembers(BooleanSupplier cancelled) {
    try {
      // The policy may deny this call, which says nothing about the server or the credentials.
      Credentials credentials = rotation.preferred();
      List<Json> members =
          post(
                  servers.current(),
                  credentials,
                  Method.CLUSTER_STATUS,
                  "{}",
                  pool,
                  callTimeout(0),
                  cancelled)
              .objects("members");
      if (members.size() > 1) {
        servers.setMembers(members.stream().map(member -> member.text("clientAddress")).toList());
      }
    } catch (RpcException e) {
      // The configured addresses remain.
    }
  }

  /** Returns a multiplexed connection, or null if unary calls must be used for now. */
  @Nullable HttpConnection upgrade() throws RpcException {
    if (Clock.now() < upgradeAt) {
      return null;
    }
    Route route = servers.current();
    HttpConnection connection =
        withCredentials(credentials -> Optional.ofNullable(upgrade(route, credentials)))
            .orElse(null);
    if (connection == null) {
      upgradeAt = Clock.now() + UPGRADE_PAUSE;
    }
    return connection;
  }

  private @Nullable HttpConnection upgrade(Route route, Credentials credentials)
      throws RpcException {
    String leader = unreached;
    String headers =
        "Connection: Upgrade\r\nUpgrade: "
            + PROTOCOL
            + "\r\nHoldfast-Members: 1\r\n"
            + (leader.isEmpty() ? "" : "Holdfast-Unreached: " + leader + "\r\n");
    HttpConnection connection = connector.connect(route, credentials);
    // A member without a leader might accept the upgrade, only to refuse every frame.
    if (route.leaderless && !awaitLeader(connection, 0)) {
      pool.put(connection);
      throw RpcException.unavailable(route.address + " knows no leader", null);
    }
    HttpConnection.Response response;
    try {
      response =
          connection.get(
              "/v1/frames", headers + identity.header(), Watch.limit(2 * probeTimeout()));
    } catch (IOException e) {
      connections.broke(connection);
      // If the server still answers other calls, a proxy does not pass the upgrade on.
      pool.put(connector.connect(route, credentials));
      return null;
    }
    if (response.status() == 101 && response.header("upgrade").equalsIgnoreCase(PROTOCOL)) {
      unreached = "";
      forwardAt = leader.isEmpty() ? 0 : Clock.now() + FORWARD_INTERVAL;
      return connection;
    }
    try {
      RpcException error = RpcException.ofResponse(route.address, response);
      if (response.header("holdfast-error-kind").isEmpty()
          || !(error.isTransient() || error.isDenied())) {
        return null;
      }
      if (error.isTransient()) {
        redirect(connection, error, leader);
      }
      throw error;
    } finally {
      pool.put(connection);
    }
  }

  /** Goes to the leader that a follower has named, or else asks that follower to forward. */
  private void redirect(HttpConnection connection, RpcException refusal, String alreadyUnreached) {
    String leader = refusal.leaderAddress();
    if (!leader.matches("[!-~]+") || leader.equals(alreadyUnreached)) {
      refused(connection);
    } else if (leader.equals(connection.route.address.toString())) {
      unreached = leader;
    } else if (!servers.follow(leader)) {
      if (servers.hasJustLost(leader) || Clock.now() < forwardAt) {
        // Forwarding to a dead leader would use up the connection.
        awaitLeader(connection, refusal.term());
      } else {
        unreached = leader;
      }
    }
  }

  /** Waits a moment for the leader of a later term, and returns whether any leader is known. */
  private boolean awaitLeader(HttpConnection connection, long term) {
    Route route = connection.route;
    String header = "Holdfast-Await-Leader: " + term + "\r\n";
    try {
      Watch watch = Watch.limit(2 * probeTimeout());
      Json status = decode(route, connection.post(Method.GET_STATUS.path, header, "{}", watch));
      route.leaderless = !status.has("leaderId");
      if (!route.leaderless) {
        return true;
      }
      refused(connection);
    } catch (RpcException e) {
      refused(connection);
    } catch (IOException e) {
      connections.broke(connection);
      servers.failed(route);
    }
    return false;
  }

  private void refused(HttpConnection connection) {
    if (servers.refused(connection.route) && !servers.isMember(connection.route.address)) {
      connections.replace(connection); // a load balancer may choose a better member
    }
  }

  /** Runs an attempt, and after a rejection runs it again if the files have other credentials. */
  private <T> T withCredentials(Attempt<T> attempt) throws RpcException {
    Credentials credentials = rotation.preferred();
    for (boolean first = true; ; first = false) {
      try {
        T result = attempt.run(credentials);
        rotation.succeeded(credentials);
        return result;
      } catch (RpcException e) {
        boolean rejected = e.isDenied() || e.isMisconfigured();
        if (rejected || e.getCause() != null) {
          rotation.failed(credentials);
        }
        Credentials other = first && rejected ? rotation.alternative(credentials) : null;
        if (other == null) {
          throw e;
        }
        credentials = other;
      }
    }
  }

  private Json post(
      Route route,
      Credentials credentials,
      Method method,
      String body,
      Pool from,
      long timeout,
      BooleanSupplier cancelled)
      throws RpcException {
    HttpConnection idle = from.take(route, credentials);
    while (true) {
      HttpConnection connection = idle != null ? idle : connector.connect(route, credentials);
      // A keepalive times out soon enough, and a probe would cost a busy server a handshake.
      boolean probes = method != Method.KEEP_ALIVE;
      try {
        Runnable probe = probes ? () -> connector.probe(route, credentials) : () -> {};
        Watch watch = new CallWatch(route, timeout, cancelled, probe);
        Json response = decode(route, connection.post(method.path, identity.header(), body, watch));
        connections.served(connection);
        return response;
      } catch (RpcException e) {
        if (e.isTransient() && method != Method.CLUSTER_STATUS) {
          refused(connection);
        }
        throw e;
      } catch (InterruptedIOException e) {
        if (!probes) {
          route.suspect = true;
        }
        throw RpcException.ofNetwork(route.address, e);
      } catch (IOException e) {
        connections.broke(connection);
        // The server may have closed a connection while it was idle.
        if (idle == null) {
          throw RpcException.ofNetwork(route.address, e);
        }
        idle = null;
      } finally {
        from.put(connection);
      }
    }
  }

  static Json decode(Route route, HttpConnection.Response response) throws RpcException {
    Json message = response.status() == 200 ? Json.parse(response.body()) : null;
    if (message == null) {
      throw RpcException.ofResponse(route.address, response);
    }
    return message;
  }

  private RpcException summarize(Map<Address, RpcException> failures, RpcException last) {
    String causes =
        failures.values().stream().map(RpcException::getMessage).collect(Collectors.joining("; "));
    for (Address address : settings.addresses()) {
      RpcException failure = failures.get(address);
      if (failure == null || !failure.isMisconfigured()) {
        return RpcException.unavailable("no server is available: " + causes, last.getCause());
      }
    }
    boolean denied = failures.values().stream().anyMatch(RpcException::isDenied);
    return RpcException.misconfigured(causes, denied, last.getCause());
  }
}
