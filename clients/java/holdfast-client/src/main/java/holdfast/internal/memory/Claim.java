package holdfast.internal.memory;

import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;

/** An acquire, from its arrival until its grant ends. */
final class Claim {
  final MemorySession session;
  final Json request;
  final Outcome<Call.Reply> reply;

  // Set by the grant.
  long number;
  int slot;
  long grantedAt;
  String token = "";

  /** The cause of its revocation, or "". */
  String revoked = "";

  boolean refunded;

  /** Whether its holder has confirmed the run of its key. */
  boolean started;

  Claim(MemorySession session, Json request, Outcome<Call.Reply> reply) {
    this.session = session;
    this.request = request;
    this.reply = reply;
  }

  String lock() {
    return request.text("lock");
  }

  String key() {
    return request.text("onceFor");
  }

  boolean isShared() {
    return request.flag("shared");
  }

  boolean waits() {
    return request.flag("waitForever");
  }

  boolean retriesFailed() {
    return request.flag("retryFailed");
  }

  long remember() {
    return request.has("rememberMs") ? nanos("rememberMs") : MemoryLock.DEFAULT_REMEMBER;
  }

  long limit() {
    return Math.max(1, request.number("limit"));
  }

  /** Returns whether it may hold or await a lock that has this limit. */
  boolean accepts(long limitInUse) {
    boolean hasPermits = Math.min(limit(), limitInUse) > 1;
    return limit() == limitInUse || (hasPermits && waits() && request.flag("awaitsLimit"));
  }

  long nanos(String millisField) {
    return request.number(millisField) * Clock.MILLISECOND;
  }

  void refuse(RpcException error) {
    reply.set(new Call.Reply(Json.EMPTY, error));
  }

  Json asHolder() {
    return session
        .identity
        .with("token", token)
        .with("shared", isShared())
        .with("revoked", !revoked.isEmpty())
        .with("heldMs", (Clock.now() - grantedAt) / Clock.MILLISECOND);
  }
}
