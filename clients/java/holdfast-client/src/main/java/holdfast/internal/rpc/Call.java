package holdfast.internal.rpc;

import holdfast.internal.Outcome;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;

/** A request of a session. Its {@link Channel} resends it, unchanged, until it is settled. */
public final class Call {
  private static final Reply ABANDONED =
      new Reply(Json.EMPTY, RpcException.unavailable("the call was abandoned", null));

  final long id;
  final Method method;
  final String fields;

  /** Whether the call never travels as a frame. */
  final boolean unary;

  /** The lock in whose queue the call may wait for any time, or null. */
  final @Nullable String awaitedLock;

  final AtomicReference<@Nullable Carrier> carrier = new AtomicReference<>();
  private final Outcome<Reply> reply = new Outcome<>();

  // The state of the attempts, which one carrier at a time changes.
  volatile long sentAt;
  volatile long failingSince;
  volatile long resendUntil;
  final AtomicInteger failures = new AtomicInteger();
  volatile boolean acknowledged;
  volatile boolean reauthenticated;
  volatile boolean queued;
  volatile @Nullable RpcException lastFailure;

  /**
   * The end of a call.
   *
   * @param message the response, which is empty after an error
   * @param error the error, or null
   */
  public record Reply(Json message, @Nullable RpcException error) {}

  Call(long id, Method method, String fields, boolean unary, @Nullable String awaitedLock) {
    this.id = id;
    this.method = method;
    this.fields = fields;
    this.unary = unary;
    this.awaitedLock = awaitedLock;
  }

  /** Returns the call's result. */
  public Outcome<Reply> reply() {
    return reply;
  }

  /** Has the call resent until this time, even if it has been failing for a whole TTL. */
  public void resendUntil(long time) {
    resendUntil = time;
  }

  /** Stops sending the call, which may still take effect. Returns false if it was settled. */
  public boolean abandon() {
    return reply.set(ABANDONED);
  }

  /** Returns whether the service has said that the request is in the lock's queue. */
  public boolean wasQueued() {
    return queued;
  }

  /** Returns why the call has no answer yet. */
  public String describeDelay() {
    RpcException failure = lastFailure;
    return failure != null ? failure.getMessage() : "the service did not answer in time";
  }

  /** Returns whether the carrier should still send the call. */
  @SuppressWarnings("ReferenceEquality")
  boolean isPendingOn(Carrier sender) {
    return !reply.isSet() && carrier.get() == sender;
  }
}
