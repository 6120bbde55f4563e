package holdfast.internal.session;

import holdfast.InvalidException;
import holdfast.LimitException;
import holdfast.internal.Clock;
import holdfast.internal.CurrentGrants;
import holdfast.internal.Outcome;
import holdfast.internal.Statistics;
import holdfast.internal.Throttle;
import holdfast.internal.Workers;
import holdfast.internal.config.Settings;
import holdfast.internal.engine.DatabaseEngine;
import holdfast.internal.engine.Login;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.LocalService;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.Rpc;
import holdfast.internal.rpc.RpcException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/**
 * The sessions of one client: the current one for each TTL, and earlier ones that are still ending.
 */
public final class Sessions {
  /** Whether the locks are in this process. */
  public final boolean inMemory;

  /** Whether the locks are in PostgreSQL. */
  public final boolean onEngine;

  private static final int MAX_TTLS = 64;
  private static final int MAX_TERMS = 32;
  private static final long MAX_TTL = Clock.nanos(Duration.ofDays(1));
  // The engine has no lock-delay, so a lease covers the longest term by itself.
  private static final long MAX_ENGINE_TTL = Clock.nanos(Duration.ofDays(410));
  private static final long MAX_LINGER = 30 * Clock.SECOND;
  private static final Call.Reply NO_MEMORY =
      new Call.Reply(Json.EMPTY, RpcException.unavailable("the process is out of memory", null));

  /** The client's counters. */
  public final Statistics statistics = new Statistics();

  final Settings settings;
  final Rpc rpc;
  final Workers workers = new Workers();
  final Outage outage = new Outage(this);
  final Throttle gateWarnings = new Throttle();
  final Map<KeyWatch.Subject, KeyWatch> keyWatches = new ConcurrentHashMap<>();

  // By TTL. The sessions for terms have negative keys.
  private final NavigableMap<Long, Session> current = new ConcurrentSkipListMap<>();
  private volatile @Nullable Session latest;
  private volatile long recurringUntil;
  private final Set<Session> unfinished = ConcurrentHashMap.newKeySet();
  private final Outcome<Boolean> closing = new Outcome<>();
  private final Outcome<Boolean> closed = new Outcome<>();

  @FunctionalInterface
  interface Query {
    Json run(BooleanSupplier cancelled) throws RpcException;
  }

  /** Loads the credentials, and starts nothing. */
  public Sessions(Settings settings, @Nullable LocalService local, @Nullable Login login) {
    this.settings = settings;
    inMemory = local != null;
    onEngine = login != null;
    rpc =
        new Rpc(
            settings,
            workers,
            local,
            login == null ? null : new DatabaseEngine(settings, workers, login));
  }

  /** Returns whether the client is being closed, or has been. */
  public boolean isClosing() {
    return closing.isSet();
  }

  /** Returns whether the last session could not be opened because the settings are wrong. */
  public boolean isMisconfigured() {
    Session session = latest;
    RpcException failure = session == null ? null : session.openFailure;
    return failure != null && failure.isMisconfigured();
  }

  /** Stops scheduled jobs from waiting for the service or a pool, as an application shuts down. */
  public void abandonJobWaits() {
    outage.abandon();
  }

  /** Sleeps for a number of nanoseconds, but not beyond the client's closing. */
  public void pause(long nanos) throws InterruptedException {
    closing.await(nanos);
  }

  /** Returns the number of grants that are held. */
  public long held() {
    return unfinished.stream()
        .flatMap(session -> session.lease.holds().stream())
        .filter(hold -> hold.remaining() > 0)
        .count();
  }

  /** Throws unless the client has a session, or can open one. */
  public void checkSession() throws InterruptedException {
    Session session = retain(Duration.ZERO);
    try {
      session.opened.await(Clock.FOREVER);
      RpcException failure = session.openFailure;
      if (failure != null) {
        throw failure.toPublic("");
      }
    } finally {
      session.discharge();
    }
  }

  /** Logs a warning. */
  public void warn(String message) {
    workers.warn(message);
  }

  /** Returns the response of GetLock, which needs no session. */
  public Json getLock(String name) throws RpcException, InterruptedException {
    String body = "{\"lock\":" + Json.quote(name) + ",\"queueLimit\":1}";
    return query(cancelled -> search(Method.GET_LOCK, body, cancelled));
  }

  /** Makes a call that needs no session, on any server that answers. */
  Json search(Method method, String body, BooleanSupplier cancelled) throws RpcException {
    return rpc.search(method, body, rpc.sharedPool(), cancelled, this::hasNoSession, error -> {})
        .message();
  }

  /** Lets running work finish. The sessions and all threads end when it has. */
  public void close() {
    boolean first = closing.set(true);
    if (settings.closeTimeout() > 0 && isCalledByWork()) {
      if (first) {
        Shutdown.inBackground(this::drain);
      }
    } else if (first) {
      drain();
    } else {
      closed.awaitUninterruptibly(Shutdown.longestWait(settings));
    }
  }

  private boolean isCalledByWork() {
    return CurrentGrants.all().stream()
        .anyMatch(held -> held instanceof DefaultGrant grant && grant.isRunningUnder(this));
  }

  private void drain() {
    try {
      new Shutdown(this, List.copyOf(unfinished)).run();
    } finally {
      closed.set(true);
    }
  }

  /** Throws unless the client may use the service. */
  void checkOpen() {
    if (closing.isSet()) {
      throw new InvalidException("the client is closed");
    }
    if (!settings.refusal().isEmpty()) {
      throw new InvalidException(settings.refusal());
    }
  }

  /** Returns the current session for a TTL, which it has retained, or starts one. */
  Session retain(Duration minTtl) {
    long ttl = Math.max(settings.ttl(), minTtl.toMillis() * Clock.MILLISECOND);
    while (true) {
      checkOpen();
      Session session = current.get(ttl);
      if (session != null) {
        if (session.retain()) {
          return session;
        }
        current.remove(ttl, session);
      }
      if (ttl != settings.ttl() && current.tailMap(0L).size() > MAX_TTLS) {
        throw new LimitException("the client already uses " + MAX_TTLS + " values of minTtl");
      }
      Session next = newSession(ttl, /* forTerm= */ false);
      if (next.retain() && current.putIfAbsent(ttl, next) == null) {
        start(next, ttl);
        return next;
      }
    }
  }

  /** Returns a session that is shared only by equal terms that begin at about the same time. */
  Session retainForTerm(Duration term) {
    long ttl = Math.max(settings.ttl(), Session.ttlForTerm(Clock.nanos(term)));
    long longest = onEngine ? MAX_ENGINE_TTL : MAX_TTL;
    for (long key = -ttl; key < MAX_TERMS - ttl && ttl <= longest; key++) {
      checkOpen();
      if (!current.containsKey(key) && current.headMap(0L).size() < MAX_TERMS) {
        Session next = newSession(ttl, /* forTerm= */ true);
        if (next.retain() && current.putIfAbsent(key, next) == null) {
          start(next, key);
          return next;
        }
      }
      Session session = current.get(key);
      if (session != null && session.retainForTerm()) {
        return session;
      }
    }
    throw new LimitException("the client has no session for a term of " + term);
  }

  /** Runs a blocking call on one of the client's threads, where no interrupt can reach it. */
  Json query(Query query) throws RpcException, InterruptedException {
    checkOpen();
    Outcome<Call.Reply> outcome = new Outcome<>();
    Runnable stop = () -> outcome.set(new Call.Reply(Json.EMPTY, RpcException.sessionLost()));
    closing.onSet(stop);
    try {
      workers.runShort(() -> answer(query, outcome));
      Call.Reply reply = Objects.requireNonNull(outcome.await(Clock.FOREVER));
      RpcException error = reply.error();
      if (error != null) {
        checkOpen();
        throw error;
      }
      return reply.message();
    } finally {
      closing.remove(stop);
      stop.run();
    }
  }

  private static void answer(Query query, Outcome<Call.Reply> outcome) {
    try {
      outcome.set(new Call.Reply(query.run(outcome::isSet), null));
    } catch (RpcException e) {
      outcome.set(new Call.Reply(Json.EMPTY, e));
    } catch (RuntimeException | Error e) {
      outcome.set(new Call.Reply(Json.EMPTY, RpcException.unavailable(e.toString(), e)));
    } finally {
      outcome.set(NO_MEMORY);
    }
  }

  /**
   * A session costs connections and threads. If it is needed soon after an idle one has ended, it
   * therefore stays for longer, unless that could use up the sessions for other TTLs and terms.
   */
  private Session newSession(long ttl, boolean forTerm) {
    boolean lingers = Clock.now() < recurringUntil && current.size() < MAX_TERMS / 2;
    return new Session(settings, ttl, forTerm, lingers ? linger() : 0, rpc, workers, statistics);
  }

  private long linger() {
    return Math.min(2 * settings.ttl(), MAX_LINGER);
  }

  private void noteEnd(Session session) {
    session.retiredAfterUseAt().ifPresent(usedAt -> recurringUntil = usedAt + linger());
  }

  private void start(Session session, long key) {
    latest = session;
    try {
      session.lease.ended.onSet(() -> noteEnd(session));
      session.finished.onSet(() -> current.remove(key, session));
      session.finished.onSet(() -> unfinished.remove(session));
      unfinished.add(session);
      checkOpen(); // closing may not have seen this session
      workers.start("session", session::run);
    } catch (Throwable t) {
      current.remove(key, session);
      session.opened.set(false);
      session.finished.set(true);
      throw t;
    }
  }

  private boolean hasNoSession() {
    return current.values().stream().allMatch(session -> session.lease.remaining() == 0);
  }
}
