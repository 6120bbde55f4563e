package holdfast.internal.rpc;

import holdfast.internal.Backoff;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.Workers;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;

/**
 * Delivers the calls of one session. It prefers the multiplexed connection, falls back to unary
 * calls, and after every change resends the unsettled calls in their order.
 */
public final class Channel {
  private static final long FALLBACK_INTERVAL = 10 * Clock.SECOND;
  private static final long IDLE_PAUSE = 10 * Clock.SECOND;
  private static final int MAX_FRUITLESS_CONNECTIONS = 5;

  /** What a channel tells its session. The methods must not block. */
  public interface Listener {
    /** The service no longer has the session. */
    void sessionLost();

    /** The channel has a new connection, possibly to a new leader. */
    void reconnected();

    /** A service in this process has sent a keepalive response unasked. */
    void renewed(Json response);
  }

  private final Rpc rpc;
  private final Workers workers;
  private final SessionRef session;
  private final Listener listener;
  private final Carrier unary;
  private final Map<Long, Call> pending = new ConcurrentSkipListMap<>();
  private final AtomicLong ids = new AtomicLong(FrameCarrier.FIRST_CALL_ID);
  private final Outcome<Boolean> closed = new Outcome<>();
  private final String instance = randomInstance();
  private volatile @Nullable Carrier carrier;
  private volatile @Nullable Thread dormant;

  /** Whether a grant has said that every member knows the frame, which then stays true. */
  private volatile boolean confirmsByFrame;

  // The state of the channel's own thread.
  private long attaches;
  private int failures;
  private int fruitless;
  private boolean lostSecureConnection;

  /** Creates a channel, which sends nothing until it is started. */
  public Channel(Rpc rpc, Workers workers, SessionRef session, Listener listener) {
    this.rpc = rpc;
    this.workers = workers;
    this.session = session;
    this.listener = listener;
    LocalService local = rpc.local;
    Engine engine = rpc.engine;
    if (local != null) {
      unary = call -> local.submit(call.method, request("," + call.fields), call.reply());
    } else if (engine != null) {
      unary = new EngineCarrier(this, rpc, engine);
      closed.onSet(() -> engine.forget(request("")));
    } else {
      unary = new UnaryCarrier(this, rpc, workers, session);
    }
  }

  /** Starts the thread that connects and reads. */
  public void start() {
    if (rpc.engine != null) {
      rpc.engine.attach(request(""), listener::reconnected);
      install(unary);
    } else if (rpc.local == null) {
      workers.start("reader", this::run);
    } else {
      rpc.local.attach(request(""), listener::renewed);
      install(unary);
    }
  }

  /** Returns a request of this session. The fields are empty, or start with a comma. */
  Json request(String fields) {
    return Json.ofRequest("{" + session.field() + fields + "}");
  }

  /**
   * Submits a call without blocking. If this throws, the call is abandoned.
   *
   * @param fields the JSON fields that follow the session's
   * @param awaitedLock the lock in whose queue the call may wait for any time, or null
   */
  public Call submit(Method method, String fields, @Nullable String awaitedLock) {
    boolean isUnary = method.frame.isEmpty() || (method == Method.CONFIRM_RUN && !confirmsByFrame);
    Call call = new Call(ids.getAndIncrement(), method, fields, isUnary, awaitedLock);
    try {
      call.reply().onSet(() -> pending.remove(call.id));
      pending.put(call.id, call);
      if (closed.isSet()) {
        settle(call, RpcException.sessionLost());
      } else {
        assign(call);
        LockSupport.unpark(dormant);
      }
      return call;
    } catch (Throwable t) {
      call.abandon();
      throw t;
    }
  }

  /** Abandons every call that waits for a lock. */
  public void abandonWaits() {
    pending.values().stream().filter(call -> call.awaitedLock != null).forEach(Call::abandon);
  }

  /** Fails all calls, now and later, because the session has ended. */
  public void close() {
    closed.set(true);
    LockSupport.unpark(dormant);
    pending.values().forEach(call -> settle(call, RpcException.sessionLost()));
  }

  @Nullable Call find(long id) {
    return pending.get(id);
  }

  boolean hasPending() {
    return !pending.isEmpty();
  }

  /** Returns whether the carrier has left a call without any answer for too long. */
  boolean hasOverdue(Carrier sender) {
    long now = Clock.now();
    for (Call call : pending.values()) {
      if (call.isPendingOn(sender)
          && !call.acknowledged
          && now - call.sentAt > rpc.callTimeout(call.failures.get())) {
        return true;
      }
    }
    return false;
  }

  void queued(Call call) {
    call.queued = true;
    call.acknowledged = true;
    call.failingSince = 0;
    call.failures.set(0);
  }

  void succeeded(Call call, Json response) {
    if (!confirmsByFrame && response.object("grant").flag("confirmByFrame")) {
      confirmsByFrame = true;
    }
    call.reply().set(new Call.Reply(response, null));
  }

  /** Settles a call after a failed attempt, or has the carrier send it again. */
  void failed(Call call, Carrier sender, RpcException error) {
    if (call.isPendingOn(sender) && shouldResend(call, error)) {
      long longest = error.isTransient() ? rpc.settings.maxBackoff() : rpc.settings.interval();
      workers.runLater(
          Backoff.after(call.failures.get(), longest),
          () -> {
            if (call.isPendingOn(sender)) {
              sender.send(call);
            }
          });
    }
  }

  /** Records a failure, and settles the call unless another attempt is due. */
  private boolean shouldResend(Call call, RpcException error) {
    if (error.isSessionLost()) {
      listener.sessionLost();
      settle(call, error);
      return false;
    }
    long now = Clock.now();
    if (call.failingSince == 0) {
      call.failingSince = now;
    }
    call.failures.incrementAndGet();
    call.lastFailure = error;
    // Giving up on a call that frees a lock would leave it taken for as long as the session lives.
    boolean frees = call.method == Method.RELEASE || call.method == Method.CANCEL;
    boolean patient = now < call.resendUntil && !error.isMisconfigured();
    boolean inTime = patient || now - call.failingSince < rpc.settings.ttl();
    // An older server answers a method that it lacks as another kind of server would.
    boolean unknown = call.unary && error.isMisconfigured();
    boolean resend =
        frees ? !error.kind().equals("not-held") : (error.isTransient() && inTime && !unknown);
    if (!resend) {
      settle(call, error);
    }
    return resend;
  }

  private static void settle(Call call, RpcException error) {
    call.reply().set(new Call.Reply(Json.EMPTY, error));
  }

  /** Hands a call to the current carrier, once, although the carrier may change meanwhile. */
  @SuppressWarnings("ReferenceEquality")
  private void assign(Call call) {
    while (true) {
      Carrier previous = call.carrier.get();
      Carrier next = call.unary ? unary : carrier;
      if (next == null || next == previous) {
        return;
      }
      if (call.carrier.compareAndSet(previous, next)) {
        next.send(call);
        return;
      }
    }
  }

  private void install(Carrier next) {
    carrier = next;
    pending.values().forEach(this::assign);
  }

  private void run() {
    while (!closed.isSet()) {
      try {
        closed.awaitUninterruptibly(connectAndServe());
        if (lostSecureConnection) {
          lostSecureConnection = false;
          awaitCall();
        }
      } catch (Throwable t) {
        // A call may have been left unsent, and the next carrier sends all of them. Nothing here
        // may allocate, since the error may be an OutOfMemoryError.
        carrier = null;
        LockSupport.parkNanos(rpc.settings.maxBackoff());
      }
    }
  }

  /** Delays the reconnect of an idle channel, so that keepalives get their handshakes first. */
  private void awaitCall() {
    long until = Clock.now() + ThreadLocalRandom.current().nextLong(IDLE_PAUSE, 3 * IDLE_PAUSE);
    Thread self = Thread.currentThread();
    dormant = self;
    while (!hasPending() && !closed.isSet() && !self.isInterrupted() && Clock.now() < until) {
      LockSupport.parkNanos(until - Clock.now());
    }
    dormant = null;
  }

  /** Makes one attempt at the multiplexed connection, and returns the pause before the next. */
  private long connectAndServe() {
    try {
      // A path that accepts the upgrade, but keeps breaking it, may still carry single calls.
      HttpConnection connection = fruitless < MAX_FRUITLESS_CONNECTIONS ? rpc.upgrade() : null;
      if (connection != null) {
        try (connection) {
          serve(connection);
        }
        return 0;
      }
      fruitless = 0;
      if (carrier == null) {
        install(new UnaryCarrier(this, rpc, workers, session));
      }
      rpc.learnMembers(closed::isSet);
      return FALLBACK_INTERVAL;
    } catch (RpcException e) {
      if (carrier != null) {
        return FALLBACK_INTERVAL; // the fallback is in use, and handles failures by itself
      }
      if (e.isSessionLost()) {
        listener.sessionLost();
      }
      for (Call call : pending.values()) {
        if (!call.unary) {
          shouldResend(call, e);
        }
      }
      return Backoff.after(++failures, rpc.settings.maxBackoff());
    }
  }

  private void serve(HttpConnection connection) throws RpcException {
    FrameCarrier frames = new FrameCarrier(this, rpc, session, connection);
    Runnable close = frames::close;
    try (frames) {
      closed.onSet(close);
      install(frames);
      if (++attaches > 1) {
        listener.reconnected();
      }
      frames.run(workers, ",\"instance\":\"" + instance + "\",\"number\":\"" + attaches + "\"");
    } finally {
      carrier = null;
      closed.remove(close);
      lostSecureConnection = connection.credentials.tls() != null && !frames.isOutdated();
      if (frames.isProven()) {
        failures = 0;
        fruitless = 0;
      } else if (hasPending()) {
        fruitless++;
      }
    }
  }

  private static String randomInstance() {
    byte[] bytes = new byte[16];
    ThreadLocalRandom.current().nextBytes(bytes);
    return Base64.getEncoder().encodeToString(bytes);
  }
}
