package holdfast.internal.session;

import holdfast.LossReason;
import holdfast.internal.Retries;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import java.util.concurrent.atomic.AtomicInteger;
import org.jspecify.annotations.Nullable;

/** Frees one hold in the background. It runs at its start, and again for each reply. */
final class Release extends Retries.Step {
  private final Session session;
  private final Hold hold;

  // Not an AtomicBoolean, whose first compareAndSet in a process allocates.
  private final AtomicInteger starts = new AtomicInteger();

  private final boolean hasOutcome;
  private volatile boolean carriesOutcome;
  private volatile boolean refunded;

  // One thread at a time uses these.
  private boolean failed;
  private boolean refundDue;
  private boolean lost;
  private boolean wasAlive;
  private @Nullable Call call;

  Release(Session session, Hold hold) {
    super(session.workers.retries());
    this.session = session;
    this.hold = hold;
    hasOutcome = hold.want.hasOutcome();
  }

  /** Frees a hold that has ended, unless that has begun. */
  void start(boolean failed) {
    if (starts.compareAndSet(0, 1)) {
      this.failed = failed;
      Loss end = hold.ended.get();
      carriesOutcome = hasOutcome && end != null && end.isRelease();
      run();
    }
  }

  /** Frees a hold whose work never started, and first refunds its period or key. */
  void startUnused() {
    hold.failed = true;
    hold.finish();
    if (starts.compareAndSet(0, 1)) {
      failed = true;
      refundDue = true;
      run();
    }
  }

  boolean isStarted() {
    return starts.get() > 0;
  }

  /** Returns whether the service has confirmed the refund of {@link #startUnused}. */
  boolean isRefunded() {
    return refunded;
  }

  /** Returns whether the service has yet to confirm how a run has ended. */
  boolean owesOutcome() {
    return carriesOutcome && !hold.freed.isSet();
  }

  /** Waits for that confirmation while the lease lasts, and for one TTL at most. */
  void awaitOutcome() {
    hold.freed.awaitUninterruptibly(session.settings.ttl());
    Loss loss = Loss.unrecorded(LossReason.UNREACHABLE);
    if (hold.freed.set(loss)) {
      session.lease.report(hold, loss, 0);
    }
  }

  @Override
  protected void perform() {
    if (call == null) {
      refundDue = refundDue && hold.want.isRun();
      call = refundDue ? sendRefund() : sendRelease();
    }
    Call.Reply reply = call.reply().get();
    if (reply == null) {
      call.reply().onSet(this);
    } else if (refundDue) {
      refunded = reply.error() == null;
      refundDue = false;
      call = null;
      perform();
    } else {
      complete(reply);
    }
  }

  private Call sendRefund() {
    return session.submit(Method.REFUND_PERIOD, "\"token\":" + Json.quote(hold.token));
  }

  private Call sendRelease() {
    hold.replaceTimer(null);
    Loss end = hold.ended.get();
    lost = end != null && !end.isRelease();
    wasAlive = !session.lease.ended.isSet();
    String fields = "\"grant\":\"" + Long.toUnsignedString(hold.number) + "\"";
    return session.submit(Method.RELEASE, failed || lost ? fields + ",\"failed\":true" : fields);
  }

  private void complete(Call.Reply reply) {
    if (lost && reply.message().flag("ended")) {
      hold.revoked = true;
    }
    Loss found = lost ? Loss.RELEASED : lossFoundBy(reply);
    if (!found.isRelease() && (wasAlive || carriesOutcome)) {
      session.lease.report(hold, found, 0);
    }
    session.lease.remove(hold);
    session.discharge();
    hold.freed.set(found);
  }

  private Loss lossFoundBy(Call.Reply reply) {
    if (reply.message().flag("ended")) {
      // The engine ends a maximum hold on time, and so before a keepalive can tell of it.
      boolean isMaxHold = reply.message().text("cause").equals("max-hold");
      LossReason reason = isMaxHold ? LossReason.MAX_HOLD : LossReason.REVOKED;
      return carriesOutcome ? Loss.unrecorded(reason) : new Loss(reason, "found by the release");
    }
    if (reply.error() == null) {
      return Loss.RELEASED;
    }
    Loss end = session.lease.ended.get();
    if (carriesOutcome) {
      return Loss.unrecorded(end == null ? LossReason.UNREACHABLE : end.reason());
    }
    return end != null && end.reason() == LossReason.SESSION_ENDED ? end : Loss.RELEASED;
  }
}
