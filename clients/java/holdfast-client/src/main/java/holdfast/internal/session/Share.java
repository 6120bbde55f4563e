package holdfast.internal.session;

import holdfast.internal.Clock;
import java.time.Duration;

/**
 * A shared hold that a transaction keeps. It is lent to one of the caller's grants at a time, and
 * is released once that grant and the transaction have both ended.
 */
final class Share {
  private enum State {
    /** A grant is using the hold, and the transaction is open. */
    LENT,
    /** Only the transaction needs the hold. */
    IDLE,
    /** The transaction no longer keeps it, so the latest grant's release counts. */
    ENDED
  }

  final Hold hold;
  private final Sessions client;
  private State state = State.IDLE;
  private int loans;
  private long notBefore = Clock.now();

  /** One grant's use of the hold. It does not keep that grant alive. */
  record Loan(Share share, int number) {
    /** Notes the grant's release, which has a delay. Returns whether the hold must stay. */
    boolean end(long delay) {
      return share.takeBack(number, delay);
    }
  }

  Share(Sessions client, Hold hold) {
    this.client = client;
    this.hold = hold;
  }

  synchronized boolean isIdle() {
    return state == State.IDLE;
  }

  synchronized Loan lend() {
    if (state == State.IDLE) {
      state = State.LENT;
    }
    return new Loan(this, ++loans);
  }

  /** Notes the end of the transaction. Returns whether this has begun the hold's release. */
  synchronized boolean end() {
    boolean wasIdle = state == State.IDLE;
    state = State.ENDED;
    if (wasIdle) {
      Duration delay = Duration.ofNanos(Math.max(notBefore - Clock.now(), 0));
      new DefaultGrant(client, hold, hold.want).releaseAfter(delay);
    }
    return wasIdle && hold.release.isStarted();
  }

  private synchronized boolean takeBack(int loan, long delay) {
    if (loan != loans) {
      return true; // a later grant has the hold
    }
    if (state == State.LENT) {
      state = State.IDLE;
      notBefore = Math.max(notBefore, Clock.now() + delay);
      hold.leaveToTransaction();
    }
    return state == State.IDLE;
  }
}
