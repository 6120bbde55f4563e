package holdfast.internal.session;

import holdfast.internal.Clock;
import holdfast.internal.Retries;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Method;
import org.jspecify.annotations.Nullable;

/** One Acquire call and its lane. Unless the caller settles it, it is undone in the background. */
final class Attempt extends Retries.Step {
  private final Session session;
  private final Want want;
  private final boolean waits;
  private final Lanes.Lane lane;
  private volatile @Nullable Call cancellation;

  // One thread at a time uses these.
  private @Nullable Call call;
  private boolean settled;

  Attempt(Session session, Want want, boolean waits) {
    super(session.workers.retries());
    this.session = session;
    this.want = want;
    this.waits = waits;
    lane = session.lanes.take();
  }

  boolean waits() {
    return waits;
  }

  /**
   * Sends the request.
   *
   * @param awaitsLimit whether a wait queues although the lock is in use with another limit
   */
  Call submit(boolean awaitsLimit) {
    String fields = want.fields(lane, waits);
    if (waits && awaitsLimit) {
      fields += ",\"awaitsLimit\":true";
    }
    call = waits ? session.submitWait(want.name(), fields) : session.submit(Method.ACQUIRE, fields);
    return call;
  }

  /** Records that the call's final answer has been dealt with. */
  void settle() {
    settled = true;
    session.lanes.free(lane);
  }

  /** Starts to undo the call. It never throws. */
  void withdrawUnlessSettled() {
    if (!settled) {
      session.addUser();
      run();
    }
  }

  /** Returns the call that cancels this one, if it has been sent. */
  @Nullable Call cancellation() {
    return cancellation;
  }

  @Override
  protected void perform() {
    // Only its token refunds the period of a shared lock or a permit, so the answer gets a moment.
    if (call != null && !waits && want.hasPeriod() && !call.reply().isSet()) {
      session.workers.runLater(Clock.SECOND, call::abandon);
      call.reply().onSet(this);
      return;
    }
    if (call != null) {
      call.abandon();
    }
    Call.Reply reply = call == null ? null : call.reply().get();
    if (reply != null && want.hasPeriod() && isGrant(reply)) {
      session.add(want, reply.message().object("grant")).release.startUnused();
      settle();
    } else {
      cancellation = session.cancel(lane);
    }
    session.discharge();
  }

  private static boolean isGrant(Call.Reply reply) {
    return reply.message().has("grant") && !reply.message().flag("ended");
  }
}
