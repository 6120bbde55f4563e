package holdfast.internal.session;

import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.RpcException;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Asks the service whether a lost grant was revoked. Keepalives cannot tell a holder that was
 * paused or cut off until its lease ended.
 */
final class RevocationLookup {
  private final Sessions client;
  private final Hold hold;
  private final AtomicBoolean running = new AtomicBoolean();
  private final Outcome<Boolean> firstAttempt = new Outcome<>();
  private volatile long dueAt = Clock.now();

  RevocationLookup(Sessions client, Hold hold) {
    this.client = client;
    this.hold = hold;
  }

  /** Updates the hold. Callers wait only for the first attempt, so an outage delays them once. */
  void refresh() {
    if (hold.revoked || client.isClosing()) {
      return;
    }
    if (Clock.now() >= dueAt && running.compareAndSet(false, true)) {
      hold.session.workers.runShort(this::attempt);
    }
    firstAttempt.awaitUninterruptibly(client.settings.patience());
    firstAttempt.set(true);
  }

  private void attempt() {
    boolean settled = false;
    try {
      settled = apply(client.search(Method.INSPECT_LOCK, request(), client::isClosing));
    } catch (RpcException e) {
      settled = !e.isTransient();
    } finally {
      dueAt = settled ? Clock.FOREVER : Clock.now() + client.settings.interval();
      running.set(false);
      firstAttempt.set(true);
    }
  }

  private String request() {
    return "{\"lock\":" + Json.quote(hold.want.name()) + "}";
  }

  /** Returns whether the grant has ended at the service, so that nobody can revoke it any more. */
  private boolean apply(Json inspection) {
    for (Json holder : inspection.object("lock").objects("holders")) {
      if (holder.number("grant") == hold.number) {
        noteRevocation(holder, holder.text("revokeCause"));
        return false;
      }
    }
    for (Json ended : inspection.objects("ended")) {
      if (isOwn(ended.object("event"))) {
        noteRevocation(ended, ended.object("event").text("cause"));
      }
    }
    return true;
  }

  /** The engine knows an ended grant only by its token. */
  private boolean isOwn(Json event) {
    return client.onEngine
        ? event.number("tokenNumber") == hold.tokenNumber
        : event.number("grant") == hold.number;
  }

  private void noteRevocation(Json grant, String cause) {
    // After a graceful revocation the history has only a flag, which a maximum hold sets too.
    boolean graceful = grant.flag("revoked") && hold.want.options().getMaxHold().isZero();
    if (graceful || cause.equals("operator")) {
      hold.revoked = true;
    }
  }
}
