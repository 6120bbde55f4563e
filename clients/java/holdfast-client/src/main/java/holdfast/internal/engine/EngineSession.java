package holdfast.internal.engine;

import static java.util.stream.Collectors.toSet;

import holdfast.internal.config.Settings;
import holdfast.internal.engine.Claim.Extra;
import holdfast.internal.engine.Claim.State;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The calls of one session, with what it believes that it holds. Each method makes or returns one
 * attempt, and is safe to repeat. Only {@link #keepAlive}, {@link #checkReleases} and {@link
 * #claims} may be called outside the engine's thread.
 */
final class EngineSession {
  private static final AtomicLong CLAIM_IDS = new AtomicLong();
  private static final Json FORGOTTEN =
      Json.EMPTY.with("by", "the database, which no longer knows the grant");

  final String id;
  private final Settings settings;
  private final Login login;
  private final Link link;
  private final Map<String, Claim> byRequest = new ConcurrentHashMap<>();
  private final Map<Long, Claim> byId = new HashMap<>();
  private final Map<String, Claim> byToken = new HashMap<>(); // only grants with an extra

  volatile Runnable renewNow = () -> {};

  // A plain release waits for no disk. The commit of a later keepalive makes it durable.
  private final AtomicLong releases = new AtomicLong();
  private volatile long durableReleases;

  // Each session reads this again, because the role's settings can change.
  private @Nullable String origin;

  EngineSession(String id, Settings settings, Login login, Link link) {
    this.id = id;
    this.settings = settings;
    this.login = login;
    this.link = link;
  }

  /** Returns the name of an Acquire or a Cancel within its session. */
  static String requestOf(Json call) {
    Json request = call.object("request");
    return request.number("lane") + "." + request.number("n");
  }

  Collection<Claim> claims() {
    return byRequest.values();
  }

  /** Returns the lock of a grant, or "" if that has been released. */
  String lockOf(long grant) {
    Claim claim = byId.get(grant);
    return claim == null ? "" : claim.lock;
  }

  /** Asks for a lock. Repeating it polls for the grant. */
  Step acquire(Json call, long timeout) throws RpcException {
    Claim claim = claimFor(call);
    Map<String, Object> arguments = acquireArguments(claim, call, timeout);
    if (claim.extra == Extra.MINIMUM) {
      String query = Queries.of("acquire with minimum", arguments);
      return (Step.Alone) () -> acquired(claim, link.ask(query, timeout));
    }
    return new Step.Listed(claim.lock, arguments, answer -> acquired(claim, answer));
  }

  private @Nullable Json acquired(Claim claim, Json answer) throws RpcException {
    String state = answer.text("state");
    if (state.equals("waiting") || state.equals("running")) {
      return null;
    }
    if (state.equals("held")) {
      return accept(claim, answer);
    }
    forget(claim);
    return switch (state) {
      case "used" -> throw Answers.used(claim.lock, answer);
      case "refused" -> throw Answers.refused(id, claim.lock, answer);
      default -> Answers.ended(true); // it was revoked before this client learned of it
    };
  }

  /** Withdraws a request, whether it has been granted or has not even arrived. */
  Json cancel(String request, long timeout) throws RpcException {
    Claim claim = byRequest.get(request);
    drop(request, claim == null ? null : claim.lock, timeout);
    if (claim != null) {
      // After the drop, no delayed copy of the request can begin a minimum.
      if (claim.extra == Extra.MINIMUM) {
        endMinimum(claim, timeout);
      }
      forget(claim);
    }
    return Json.EMPTY;
  }

  Step release(long grant, boolean failed) {
    Claim claim = byId.get(grant);
    if (claim == null) {
      return (Step.Alone) () -> Json.EMPTY;
    }
    boolean isFirstAttempt = claim.state == State.HELD;
    claim.state = State.RELEASING;
    Map<String, Object> arguments =
        arguments(claim.extra == Extra.RUN ? "release" : "drop", claim.request);
    arguments.put("lock", claim.lock);
    arguments.put("number", claim.number);
    if (failed) {
      arguments.put("failed", true);
    }
    return new Step.Listed(
        claim.lock, arguments, answer -> released(claim, answer, isFirstAttempt));
  }

  private Json released(Claim claim, Json answer, boolean isFirstAttempt) {
    forget(claim); // until now, the claim has kept a keepalive from dropping the grant
    if (claim.extra == Extra.RUN) {
      boolean ended = !answer.text("state").equals("recorded");
      return Answers.ended(ended).with("cause", answer.text("cause"));
    }
    releases.incrementAndGet();
    return Answers.ended(isFirstAttempt && !answer.text("was").equals("held"));
  }

  /** Uses up the key of a grant, or else takes back its run or its minimum. */
  Step confirm(String token, boolean used, long timeout) throws RpcException {
    Claim claim = byToken.get(token);
    if (claim == null) {
      throw Answers.notHeld();
    }
    if (claim.extra == Extra.MINIMUM) {
      return (Step.Alone)
          () -> {
            endMinimum(claim, timeout);
            return Json.EMPTY;
          };
    }
    var arguments =
        Map.of("action", "confirm", "lock", claim.lock, "number", claim.number, "used", used);
    return new Step.Listed(
        claim.lock, arguments, answer -> confirmed(claim, used, answer, timeout));
  }

  private Json confirmed(Claim claim, boolean used, Json answer, long timeout) throws RpcException {
    if (!answer.text("state").equals("recorded")) {
      // A keepalive fails if the grant has ended with its session.
      link.ask(Queries.of("keepalive", Map.of("session", id)), timeout);
      throw Answers.notHeld();
    }
    if (!used) {
      claim.extra = Extra.NONE;
    }
    return Json.EMPTY;
  }

  /** Marks a grant for monitors, unless it has been released. */
  Json markOverdue(long grant, long timeout) throws RpcException {
    Claim claim = byId.get(grant);
    if (claim != null) {
      var arguments = Map.of("lock", claim.lock, "number", claim.number);
      link.ask(Queries.of("mark overdue", arguments), timeout);
    }
    return Json.EMPTY;
  }

  /** Frees a grant that no claim has, because a crash or a failover has lost its release. */
  void dropUnlessClaimed(String request, long timeout) throws RpcException {
    if (!byRequest.containsKey(request)) {
      drop(request, null, timeout);
    }
  }

  /** Has the session renewed now if a release may be lost, so that the answer lists its grant. */
  void checkReleases() {
    if (releases.get() > durableReleases) {
      renewNow.run();
    }
  }

  /**
   * Renews the session. After a failover, the database may lack a grant or a release.
   *
   * @param granted gets each request that has yet to learn of its grant
   * @param unclaimed gets each request that holds its lock only in the database
   */
  Json keepAlive(Link over, long timeout, Consumer<String> granted, Consumer<String> unclaimed)
      throws RpcException {
    Set<String> claimedBefore = Set.copyOf(byRequest.keySet());
    Set<Claim> heldBefore =
        claims().stream().filter(claim -> claim.state == State.HELD).collect(toSet());
    long releasesBefore = releases.get();
    Json answer = over.ask(Queries.of("keepalive", Map.of("session", id)), timeout);
    durableReleases = releasesBefore;
    Map<String, Boolean> listed = new HashMap<>();
    answer
        .objects("held")
        .forEach(grant -> listed.put(grant.text("grant"), grant.flag("contended")));

    List<Json> revoked = new ArrayList<>();
    List<String> contended = new ArrayList<>();
    for (Claim claim : claims()) {
      boolean isHeld = claim.state == State.HELD;
      if (answer.object("revoked").has(claim.request)) {
        claim.revocation = answer.object("revoked").object(claim.request);
      }
      Json revocation = claim.revocation;
      // A grant that began or ended during the call need not be listed.
      if (revocation == null
          && isHeld
          && heldBefore.contains(claim)
          && !listed.containsKey(claim.request)) {
        revocation = FORGOTTEN;
      }
      if (revocation != null) {
        revoked.add(revocation.with("grant", claim.id));
      }
      if (listed.getOrDefault(claim.request, false)) {
        contended.add(String.valueOf(claim.id));
      }
      if (listed.remove(claim.request) != null && claim.state == State.ASKING) {
        granted.accept(claim.request);
      }
    }
    // These were released during the call. If a crash has undone that, the next one lists them.
    listed.keySet().removeAll(claimedBefore);
    listed.keySet().forEach(unclaimed);
    // A grant that a crash has brought back may be revoked by now.
    for (String request : answer.object("revoked").names()) {
      if (!byRequest.containsKey(request)) {
        unclaimed.accept(request);
      }
    }
    return Json.EMPTY.with("revoked", revoked).with("contended", contended);
  }

  private Claim claimFor(Json call) {
    String request = requestOf(call);
    Claim claim = byRequest.get(request);
    if (claim == null) {
      claim = new Claim(request, CLAIM_IDS.incrementAndGet(), call.text("lock"), extraOf(call));
      byId.put(claim.id, claim);
      byRequest.put(request, claim);
    }
    return claim;
  }

  private static Extra extraOf(Json call) {
    if (call.has("onceFor")) {
      return Extra.RUN;
    }
    return call.has("oncePerMs") ? Extra.MINIMUM : Extra.NONE;
  }

  private Map<String, Object> acquireArguments(Claim claim, Json call, long timeout)
      throws RpcException {
    Map<String, Object> arguments = arguments("acquire", claim.request);
    arguments.put("lock", claim.lock);
    arguments.put("only_try", !call.flag("waitForever"));
    if (call.has("maxHoldMs")) {
      arguments.put("max_hold_ms", call.number("maxHoldMs"));
    }
    if (claim.extra == Extra.RUN || call.flag("job")) {
      arguments.put("origin", origin(timeout));
    }
    if (claim.extra == Extra.RUN) {
      arguments.put("key", call.text("onceFor"));
      arguments.put("retry_failed", call.flag("retryFailed"));
      arguments.put("await_outcome", call.flag("awaitOutcome"));
      arguments.put("watches_key", call.flag("awaitOutcome") && call.flag("waitForever"));
      if (call.has("rememberMs")) {
        arguments.put("remember_ms", call.number("rememberMs"));
      }
      return arguments;
    }
    if (claim.extra == Extra.MINIMUM) {
      arguments.put("placeholder", placeholder(claim));
      // A server closes a lock for nine tenths of its period.
      arguments.put("minimum_ms", Math.ceilDiv(call.number("oncePerMs") * 9, 10));
      arguments.put("label", "lockAtLeastFor of " + settings.label());
      arguments.put("host", settings.host());
      return arguments;
    }
    arguments.put("permits", Math.max(call.number("limit"), 1));
    arguments.put("shared", call.flag("shared"));
    arguments.put("awaits_limit", call.flag("awaitsLimit"));
    arguments.put("kind", kindOf(call));
    return arguments;
  }

  private static String kindOf(Json call) {
    if (call.flag("job")) {
      return "job";
    }
    return call.flag("candidate") ? "candidate" : "plain";
  }

  private Json accept(Claim claim, Json answer) {
    claim.number = answer.number("number");
    claim.token = Answers.token(claim.lock, answer.text("token_prefix"));
    if (claim.extra != Extra.NONE) {
      byToken.put(claim.token, claim);
    }
    claim.state = State.HELD;
    return Answers.grant(claim);
  }

  private String origin(long timeout) throws RpcException {
    if (origin == null) {
      String query = Queries.of("origin", Map.of("schema", login.schema()));
      origin = link.ask(query, timeout).text("origin");
    }
    return origin;
  }

  /** Passes no number, so that the commit is durable. */
  private void drop(String request, @Nullable String lock, long timeout) throws RpcException {
    Map<String, Object> arguments = arguments("drop", request);
    if (lock != null) {
      arguments.put("lock", lock);
    }
    Link.checked(link.serve(List.of(arguments), timeout).getFirst());
  }

  private void endMinimum(Claim claim, long timeout) throws RpcException {
    link.ask(Queries.of("end", Map.of("session", placeholder(claim))), timeout);
  }

  /** The name follows from the request, so that a repeated call finds the same session. */
  private String placeholder(Claim claim) {
    return id + "-" + claim.request.replace('.', '-');
  }

  private void forget(Claim claim) {
    byToken.remove(claim.token, claim);
    byId.remove(claim.id);
    byRequest.remove(claim.request);
  }

  private Map<String, Object> arguments(String action, String request) {
    int dot = request.indexOf('.');
    String lane = request.substring(0, dot);
    return new HashMap<>(
        Map.of("action", action, "session", id, "lane", lane, "n", request.substring(dot + 1)));
  }
}
