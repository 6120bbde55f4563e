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
import org.jspecify.annotations.Nullable;

/**
 * Answers a client's calls from PostgreSQL. All sessions share three connections: one for
 * keepalives, which nothing else can delay, one for notifications, and one for the other calls. One
 * thread makes the calls of the sessions' channels, in their order.
 */
public final class DatabaseEngine implements Engine {
  private static final long INSTALL_TIME = 30 * Clock.SECOND;
  private static final long IDLE_TIME = 60 * Clock.SECOND;

  private final Settings settings;
  private final Workers workers;
  private final Login login;
  private final Failures failures;
  private final Link calls;
  private final Link keepalives;
  private final Link notifications;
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
    waiters = new Waiters(workers, notifications, settings.ttl());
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
    try {
      EngineSession session = session(request);
      String released = method == Method.RELEASE ? session.lockOf(request.number("grant")) : "";
      Json response = perform(session, method, request, delivery.timeout());
      if (response == null) {
        delivery.queued();
        String name = session.id + "." + EngineSession.requestOf(request);
        waiters.park(
            name, request, delivery, () -> attempt(method, request, delivery), calls.isDirect());
      } else {
        delivery.succeeded(response);
        waiters.released(released);
      }
    } catch (RpcException e) {
      delivery.failed(e);
    } catch (RuntimeException | Error e) {
      delivery.failed(RpcException.unavailable(e.toString(), e));
    }
  }

  private static @Nullable Json perform(
      EngineSession session, Method method, Json request, long timeout) throws RpcException {
    return switch (method) {
      case ACQUIRE -> session.acquire(request, timeout);
      case CANCEL -> session.cancel(EngineSession.requestOf(request), timeout);
      case RELEASE -> session.release(request.number("grant"), request.flag("failed"), timeout);
      case CONFIRM_RUN -> session.confirm(request.text("token"), /* used= */ true, timeout);
      case REFUND_PERIOD -> session.confirm(request.text("token"), /* used= */ false, timeout);
      default -> throw unsupported(method);
    };
  }

  private Json open(Json request, long timeout) throws RpcException {
    if (!installed) {
      calls.probe(timeout);
      if (!parts(timeout).flag("safe")) {
        calls.execute(Queries.firstUse(), INSTALL_TIME);
      }
    }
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
    // A dump of only the structure has the tables, but not the domain's row.
    if (!isOpen(calls.ask(opening, timeout))) {
      calls.execute(Queries.firstUse(), INSTALL_TIME);
      if (!isOpen(calls.ask(opening, timeout))) {
        throw failures.temporary("the engine's tables are not usable; " + Failures.SET_UP);
      }
    }
    installed = true;
    sessions.put(id, new EngineSession(id, settings, login, calls));
    return Json.EMPTY.with("sessionId", number);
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
        link, timeout, request -> workers.runInOrder(() -> reconcile(session, request, timeout)));
  }

  /** Claims a grant that no notification has reported, or repeats a release that was lost. */
  private void reconcile(EngineSession session, String request, long timeout) {
    waiters.wake(session.id + "." + request);
    try {
      session.dropUnlessClaimed(request, timeout);
    } catch (RpcException e) {
      // The next keepalive lists it again.
    }
  }

  /**
   * The database keeps no history. A lock's last number still tells whether a grant has a
   * successor, but every earlier holder may have lost the lock. An operator's revocation stays
   * listed after its grant has ended.
   */
  private Json inspect(String name, long timeout) throws RpcException {
    Json lock = read(name, timeout);
    Json last = calls.ask(Queries.of("read last number", Map.of("lock", name)), timeout);
    List<Json> ended = new ArrayList<>(List.of(Answers.ending(last.text("number"), "unknown")));
    Json found = readOptional("read revocations", Map.of("lock", name), timeout);
    Json revocations = found == null ? Json.EMPTY : found.object("Revocations");
    for (String number : revocations.names()) {
      ended.add(Answers.ending(number, revocations.object(number).text("Cause")));
    }
    return Json.EMPTY.with("lock", lock).with("ended", ended);
  }

  /** Reads a lock. That installs nothing. */
  private Json read(String name, long timeout) throws RpcException {
    if (!installed && !parts(timeout).flag("locks")) {
      return Json.EMPTY;
    }
    Json state = calls.ask(Queries.of("read lock", Map.of("lock", name)), timeout);
    Json lock = Json.EMPTY.with("waiters", state.number("Waiters"));
    if (state.objects("Holders").isEmpty()) {
      return lock;
    }
    Json revocations = readOptional("read revocations", Map.of("lock", name), timeout);
    List<Json> holders = new ArrayList<>();
    for (Json listed : state.objects("Holders")) {
      Json holder = Answers.listedHolder(name, listed);
      // A job's session is not renewed while it finds its own grant here, and no revocation.
      if (revocations != null) {
        holder =
            holder
                .with("grant", ownGrant(name, listed.number("Number")))
                .with("revoked", revocations.object("Revocations").has(listed.text("Number")));
      }
      holders.add(holder);
    }
    Json newest = readOptional("read runs", Map.of("lock", name, "most", 1), timeout);
    List<Json> runs = newest == null ? List.of() : newest.objects("Runs");
    return lock.with("holders", holders).with("runs", runs.stream().map(Answers::run).toList());
  }

  /** Returns null if the tables of runs or jobs are absent, or hidden from this role. */
  private @Nullable Json readOptional(String query, Map<String, ?> arguments, long timeout)
      throws RpcException {
    try {
      return calls.ask(Queries.of(query, arguments), timeout);
    } catch (RpcException e) {
      if (e.isTransient() && !Failures.isMissing(e)) {
        throw e;
      }
      return null;
    }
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

  private Json parts(long timeout) throws RpcException {
    return calls.ask(Queries.of("parts", Map.of()), timeout);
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
