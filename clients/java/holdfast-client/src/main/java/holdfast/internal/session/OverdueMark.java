package holdfast.internal.session;

import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Method;
import java.time.Duration;

/** Marks a grant as overdue, and tries again until that succeeds or the work ends. */
final class OverdueMark {
  // A service that refuses the call may be in the middle of its upgrade.
  private static final long RETRY_NANOS = Duration.ofSeconds(10).toNanos();

  private final Session session;
  private final Hold hold;

  OverdueMark(Session session, Hold hold) {
    this.session = session;
    this.hold = hold;
  }

  void send() {
    if (hold.finished || hold.ended.isSet()) {
      return;
    }
    String fields = "\"grant\":\"" + Long.toUnsignedString(hold.number) + "\"";
    Call call = session.submit(Method.MARK_OVERDUE, fields);
    call.reply().onSet(() -> retryIfFailed(call));
  }

  private void retryIfFailed(Call call) {
    Call.Reply reply = call.reply().get();
    if (reply != null && reply.error() != null && !hold.ended.isSet()) {
      session.workers.runLater(RETRY_NANOS, this::send);
    }
  }
}
