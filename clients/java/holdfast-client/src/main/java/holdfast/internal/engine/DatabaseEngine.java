package holdfast.internal.engine;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Engine;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.RpcException;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Answers a client's calls from PostgreSQL. All sessions share three connections: one for
 * keepalives, which nothing else can delay, one for notifications, and one for the other calls. One
 * thread makes the calls of the sessions' channels, in their order.
 */
public final class DatabaseEngine implements Engine {
  private static final long INSTALL_TIME = 30 * Clock.SECOND;
  private static final long IDLE_TIME = 60 * Clock.SECOND;
  private static final int MAX_ENDINGS = 50; // as on a server

  private final Settings settings;
  private final Workers workers;
  private final Login login;
  private final Failures failures;
  private final Link calls;
  private final Link keepalives;
  private final Link notifications;
  private final Batcher batcher;
  private final Waiters waiters;
  private final Map<String, EngineSession> sessions = new ConcurrentHashMap<>();

  /** Whether a session has been opened, and no object has been found missing since. */
  private volatile boolean installed;

  /** Makes no connection. */
  public DatabaseEngine(Settings settings, Workers workers, Login login) {
    this.settings = settings;
    this.workers = workers;
    this.login = login;
    failures = new Failures(login.toString());
    calls = new Link(login, failures, workers, IDLE_TIME);
    keepalives = new Link(login, failures, workers, IDLE_TIME);
    notifications = new Link(login, failures, workers, IDLE_TIME);
    batcher = new Batcher(workers, calls);
    waiters = new Waiters(workers, notifications, settings.ttl());
    calls.onReconnect(this::checkReleases);
    keepalives.onReconnect(this::checkReleases);
  }

  @Override
  public Json call(Method method, Json request, long timeout) throws RpcException {
    try {
      return switch (method) {
        case OPEN_SESSION -> open(request, timeout);
        case KEEP_ALIVE -> keepAlive(session(request), timeout);
        case END_SESSION -> calls.ask(Queries.of("end", Map.of("session", idOf(request))), timeout);
        case GET_LOCK -> Json.EMPTY.with("lock", read(request.text("lock"), timeout));
        case INSPECT_LOCK -> inspect(request.text("lock"), timeout);
        default -> throw unsupported(method);
      };
    } catch (RpcException e) {
      if (!Failures.isMissing(e)) {
        throw e;
      }
      installed = false;
      // The session has gone with the tables.
      throw method == Method.KEEP_ALIVE || method == Method.END_SESSION
          ? RpcException.sessionLost()
          : e;
    }
  }

  @Override
  public void send(Method method, Json request, Delivery delivery) {
    workers.runInOrder(() -> attempt(method, request, delivery));
  }

  @Override
  public void attach(Json request, Runnable renewNow) {
    EngineSession session = sessions.get(idOf(request));
    if (session != null) {
      session.renewNow = renewNow;
    }
  }

  @Override
  public void forget(Json request) {
    sessions.remove(idOf(request));
  }

  @Override
  public boolean hasAnswered() {
    return calls.hasAnswered();
  }

  @Override
  public void close() {
    List.of(calls, keepalives, notifications).forEach(Link::close);
  }

  private void attempt(Method method, Json request, Delivery delivery) {
    if (!delivery.isPending()) {
      return;
    }
    Batcher.attempt(
        delivery,
        () -> {
          EngineSession session = session(request);
          String released = method == Method.RELEASE ? session.lockOf(request.number("grant")) : "";
          batcher.add(
              stepOf(session, method, request, delivery.timeout()),
              delivery,
              response -> {
                if (response == null) {
                  park(session, request, delivery);
                } else {
                  delivery.succeeded(response);
                  waiters.released(released);
                }
              });
        });
  }

  private void park(EngineSession session, Json request, Delivery delivery) {
    delivery.queued();
    String name = session.id + "." + EngineSession.requestOf(request);
    Runnable again = () -> attempt(Method.ACQUIRE, request, delivery);
    waiters.park(name, request, delivery, again, calls.isDirect());
  }

  private static Step stepOf(EngineSession session, Method method, Json request, long timeout)
      throws RpcException {
    return switch (method) {
      case ACQUIRE -> session.acquire(request, timeout);
      case CANCEL -> (Step.Alone) () -> session.cancel(EngineSession.requestOf(request), timeout);
      case RELEASE -> session.release(request.number("grant"), request.flag("failed"));
      case MARK_OVERDUE -> (Step.Alone) () -> session.markOverdue(request.number("grant"), timeout);
      case CONFIRM_RUN -> session.confirm(request.text("token"), /* used= */ true, timeout);
      case REFUND_PERIOD -> session.confirm(request.text("token"), /* used= */ false, timeout);
      default -> throw unsupported(method);
    };
  }

  private Json open(Json request, long timeout) throws RpcException {
    // An earlier attempt may have opened a session, which will expire unused.
    long number = ThreadLocalRandom.current().nextLong(1, Long.MAX_VALUE);
    String id = idOf(request.text("secret"), number);
    String opening =
        Queries.of(
            "open",
            Map.of(
                "session", id,
                "ttl_ms", request.number("ttlMs"),
                "channel", waiters.channel(),
                "label", request.text("label"),
                "host", request.text("host")));
    if (!tryOpen(opening, timeout)) {
      calls.execute(Queries.firstUse(), INSTALL_TIME);
      if (!isOpen(calls.ask(opening, timeout))) {
        throw failures.temporary("the engine's tables are not usable; " + Failures.SET_UP);
      }
    }
    installed = true;
    sessions.put(id, new EngineSession(id, settings, login, calls));
    return Json.EMPTY.with("sessionId", number);
  }

  /** Returns false if the installer must run first. That refuses a used engine of 0.15.0. */
  private boolean tryOpen(String opening, long timeout) throws RpcException {
    try {
      boolean isPresent = installed || presence(timeout).equals("installed");
      return isPresent && isOpen(calls.ask(opening, timeout));
    } catch (RpcException e) {
      if (!Failures.isMissing(e)) {
        throw e;
      }
      return false; // an interrupted restore leaves only some of the objects
    }
  }

  private static boolean isOpen(Json answer) {
    return answer.text("state").equals("open");
  }

  private Json keepAlive(EngineSession session, long timeout) throws RpcException {
    boolean needsLogin = !keepalives.isConnected();
    try {
      return keepAlive(session, keepalives, timeout);
    } catch (RpcException e) {
      // The database may be full, or the password may have changed since the other login.
      if (needsLogin && e.isTransient() && !keepalives.isConnected() && calls.isConnected()) {
        return keepAlive(session, calls, timeout);
      }
      throw e;
    }
  }

  private Json keepAlive(EngineSession session, Link link, long timeout) throws RpcException {
    return session.keepAlive(
        link,
        timeout,
        request -> workers.runInOrder(() -> waiters.wake(session.id + "." + request)),
        request -> workers.runInOrder(() -> reconcile(session, request, timeout)));
  }

  /** The connection may have broken in a crash, which can undo a plain release. */
  private void checkReleases() {
    sessions.values().forEach(EngineSession::checkReleases);
  }

  /** Repeats a release that was lost. */
  private void reconcile(EngineSession session, String request, long timeout) {
    // After a crash, the first attempt may only find that the connection is broken.
    for (int attempt = 0; attempt < 2; attempt++) {
      try {
        session.dropUnlessClaimed(request, timeout);
        return;
      } catch (RpcException e) {
        if (e.isTimeout()) {
          return; // the next keepalive lists it again
        }
      }
    }
  }

  /**
   * The history has only losses and long holds. A lock that a job has held also has the number of
   * its last ended grant.
   */
  private Json inspect(String name, long timeout) throws RpcException {
    // In the other order, both reads would miss a holder that releases between them.
    Json lock = read(name, timeout);
    var arguments = Map.of("lock", name, "most", MAX_ENDINGS);
    Json history = calls.ask(Queries.of("read history", arguments), timeout);
    List<Json> ended = history.objects("Endings").stream().map(Answers::ending).toList();
    return Json.EMPTY
        .with("lock", lock)
        .with("ended", ended)
        .with("lastNumber", history.number("LastNumber"));
  }

  /** Reads a lock. That installs nothing. */
  private Json read(String name, long timeout) throws RpcException {
    String presence = installed ? "installed" : presence(timeout);
    if (presence.equals("old")) {
      throw failures.ofOldEngine();
    }
    if (presence.equals("nothing")) {
      return Json.EMPTY;
    }
    Json state = calls.ask(Queries.of("read lock", Map.of("lock", name)), timeout);
    Json lock = Json.EMPTY.with("waiters", state.number("Waiters"));
    if (state.objects("Holders").isEmpty()) {
      return lock;
    }
    List<Json> holders = new ArrayList<>();
    for (Json listed : state.objects("Holders")) {
      // A job's session is not renewed while it finds its own grant here, and no revocation.
      long own = ownGrant(name, listed.number("Number"));
      holders.add(Answers.listedHolder(name, listed).with("grant", own));
    }
    Json newest = calls.ask(Queries.of("read runs", Map.of("lock", name, "most", 1)), timeout);
    List<Json> runs = newest.objects("Runs").stream().map(Answers::run).toList();
    return lock.with("holders", holders).with("runs", runs);
  }

  /** Returns this client's number for a grant, or 0 if another client has it. */
  private long ownGrant(String lock, long number) {
    return sessions.values().stream()
        .flatMap(session -> session.claims().stream())
        .filter(claim -> claim.number == number && claim.lock.equals(lock))
        .mapToLong(claim -> claim.id)
        .findAny()
        .orElse(0);
  }

  /** Returns "installed", "old" or "nothing". */
  private String presence(long timeout) throws RpcException {
    return calls.ask(Queries.of("presence", Map.of()), timeout).text("presence");
  }

  private EngineSession session(Json request) throws RpcException {
    EngineSession session = sessions.get(idOf(request));
    if (session == null) {
      throw RpcException.sessionLost();
    }
    return session;
  }

  private static String idOf(Json request) {
    Json session = request.object("session");
    return idOf(session.text("secret"), session.number("id"));
  }

  private static String idOf(String secret, long number) {
    return secret.substring(0, 16) + HexFormat.of().toHexDigits(number);
  }

  private static RpcException unsupported(Method method) {
    String feature = method == Method.SIGN_TOKEN ? "sign" : method.name();
    return RpcException.refusal("unsupported", Capabilities.needsServer(feature), Json.EMPTY);
  }
}
