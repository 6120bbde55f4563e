package holdfast.internal.memory;

import static java.util.Objects.requireNonNull;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import holdfast.Token;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.memory.MemoryLock.Ending;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.LocalService;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.RpcException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.LongSupplier;
import java.util.function.Predicate;

/** Applies each call at once. Its monitor guards all of its locks and sessions. */
public final class MemoryService implements LocalService {
  private final Map<String, MemoryLock> locks = new HashMap<>();
  private final Map<Long, MemorySession> sessions = new HashMap<>();
  private final String domain = UUID.randomUUID().toString().replace("-", "");
  private final String incarnation = domain.substring(16);
  private long lastNumber;

  /** The clock by which keys are forgotten, in nanoseconds. */
  final LongSupplier keyClock;

  /** Creates a service without locks. */
  public MemoryService() {
    this(Clock::now);
  }

  MemoryService(LongSupplier keyClock) {
    this.keyClock = keyClock;
  }

  /** Ends a lock's grants whose tokens match, and returns whether there were any. */
  public synchronized boolean revoke(String name, Predicate<String> tokens) {
    MemoryLock lock = lock(name);
    List<Claim> revoked = lock.holders().stream().filter(held -> tokens.test(held.token)).toList();
    for (Claim claim : revoked) {
      claim.revoked = "operator";
      report(List.of(claim));
      lock.end(claim, Ending.LOST);
    }
    return !revoked.isEmpty();
  }

  @Override
  public synchronized Json call(Method method, Json request) throws RpcException {
    return switch (method) {
      case OPEN_SESSION -> open(request);
      case KEEP_ALIVE -> renewal(session(request));
      case END_SESSION -> end(session(request));
      case CANCEL -> cancel(session(request), request);
      case RELEASE -> release(session(request), request);
      case REFUND_PERIOD -> refund(session(request), request.text("token"));
      case CONFIRM_RUN -> confirm(session(request), request.text("token"));
      case MARK_OVERDUE -> Json.EMPTY; // nobody monitors this service
      case GET_LOCK -> Json.EMPTY.with("lock", lock(request.text("lock")).describe());
      default ->
          throw RpcException.refusal(
              "unsupported",
              "TestService does not support " + method + ": use a real server",
              Json.EMPTY);
    };
  }

  @Override
  public synchronized void submit(Method method, Json request, Outcome<Call.Reply> reply) {
    try {
      if (method == Method.ACQUIRE) {
        Claim claim = new Claim(session(request), request, reply);
        claim.session.lanes.put(request.object("request").number("lane"), claim);
        lock(claim.lock()).add(claim);
      } else {
        reply.set(new Call.Reply(call(method, request), null));
      }
    } catch (RpcException e) {
      reply.set(new Call.Reply(Json.EMPTY, e));
    }
  }

  @Override
  public synchronized void attach(Json request, Consumer<Json> renewals) {
    requireNonNull(sessions.get(request.object("session").number("id"))).renewals = renewals;
  }

  long nextNumber() {
    return ++lastNumber;
  }

  String token(Claim claim) {
    String mode = (claim.isShared() ? "s" : "x") + claim.slot;
    return claim.number
        + "@"
        + String.join(".", domain, incarnation, mode, Checks.escape(claim.lock()));
  }

  /** Tells the holders of revocations and waiters without waiting for their next keepalive. */
  void report(List<Claim> holders) {
    holders.forEach(holder -> holder.session.notable.add(holder));
    holders.stream()
        .map(holder -> holder.session)
        .distinct()
        .forEach(session -> session.renewals.accept(renewal(session)));
  }

  void schedule(long delay, Runnable task) {
    CompletableFuture.delayedExecutor(delay, NANOSECONDS, this::runLocked).execute(task);
  }

  private synchronized void runLocked(Runnable task) {
    task.run();
  }

  private MemoryLock lock(String name) {
    return locks.computeIfAbsent(name, _ -> new MemoryLock(this));
  }

  private MemorySession session(Json request) throws RpcException {
    MemorySession session = sessions.get(request.object("session").number("id"));
    if (session == null) {
      throw RpcException.sessionLost();
    }
    return session;
  }

  private Json open(Json request) {
    long id = nextNumber();
    sessions.put(id, new MemorySession(request));
    return Json.EMPTY.with("sessionId", id);
  }

  private Json renewal(MemorySession session) {
    List<Json> revoked = new ArrayList<>();
    List<String> contended = new ArrayList<>();
    for (Claim claim : List.copyOf(session.notable)) {
      if (!claim.revoked.isEmpty()) {
        revoked.add(Json.EMPTY.with("grant", claim.number).with("cause", claim.revoked));
      } else if (lock(claim.lock()).isContended()) {
        contended.add(Long.toString(claim.number));
      } else {
        session.notable.remove(claim);
      }
    }
    return Json.EMPTY.with("revoked", revoked).with("contended", contended);
  }

  private Json end(MemorySession session) {
    sessions.values().remove(session);
    // The waits leave first, so that they are not granted what the session gives up.
    for (Claim claim : session.lanes.values().stream().filter(each -> each.number == 0).toList()) {
      end(claim, Ending.UNUSED);
    }
    List.copyOf(session.grants.values()).forEach(claim -> end(claim, Ending.ABANDONED));
    return Json.EMPTY;
  }

  private void end(Claim claim, Ending ending) {
    claim.session.grants.remove(claim.number);
    claim.session.notable.remove(claim);
    lock(claim.lock()).end(claim, ending);
  }

  private Json cancel(MemorySession session, Json request) {
    Json id = request.object("request");
    Claim claim = session.lanes.get(id.number("lane"));
    if (claim != null && claim.request.object("request").number("n") == id.number("n")) {
      end(claim, Ending.UNUSED);
    }
    return Json.EMPTY;
  }

  private Json release(MemorySession session, Json request) {
    Claim claim = session.grants.get(request.number("grant"));
    if (claim == null) {
      return Json.EMPTY;
    }
    if (claim.refunded) {
      end(claim, Ending.UNUSED);
    } else if (!claim.revoked.isEmpty()) {
      end(claim, Ending.ABANDONED);
    } else {
      end(claim, request.flag("failed") ? Ending.FAILED : Ending.SUCCEEDED);
    }
    return Json.EMPTY.with("ended", !claim.revoked.isEmpty());
  }

  private Json confirm(MemorySession session, String token) throws RpcException {
    for (Claim claim : holdersWith(session, token)) {
      if (claim.revoked.isEmpty()) {
        lock(claim.lock()).confirm(claim);
        return Json.EMPTY;
      }
    }
    throw RpcException.refusal("not-held", "the grant has ended", Json.EMPTY);
  }

  private Json refund(MemorySession session, String token) {
    holdersWith(session, token).forEach(claim -> claim.refunded = true);
    return Json.EMPTY;
  }

  /** Shared grants have the same token. */
  private List<Claim> holdersWith(MemorySession session, String token) {
    return lock(Token.parse(token).lock()).holders().stream()
        .filter(holder -> holder.session == session && holder.token.equals(token))
        .toList();
  }
}
