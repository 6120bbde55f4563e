package holdfast.shedlock;

import holdfast.Grant;
import holdfast.internal.Checks;
import holdfast.internal.session.DefaultGrant;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicBoolean;

/** What one run's {@code lockAtMostFor} does to its grant, at the start and at each extension. */
final class JobLimit {
  private final Grant grant;
  private final boolean keepsAlive;
  private final AtomicBoolean reported = new AtomicBoolean();

  JobLimit(Grant grant, boolean keepsAlive) {
    this.grant = grant;
    this.keepsAlive = keepsAlive;
  }

  /** Counts the limit from now. It throws if the grant is lost. */
  void set(Duration limit) {
    if (keepsAlive && grant instanceof DefaultGrant own) {
      own.keepAliveBeyond(limit, () -> reportOnce(own));
    } else {
      grant.expireAfter(limit);
    }
  }

  /** A plain revocation gives the holder one lease to stop, which is a whole limit for a job. */
  private void reportOnce(DefaultGrant own) {
    if (own.isHeld() && !reported.getAndSet(true)) {
      own.markOverdue();
      own.warn(
          ("job %s has outlasted its lockAtMostFor, and keeps its lock while it runs;"
                  + " if it hangs, run: holdfast lock revoke %s --token %d --now")
              .formatted(Checks.quote(own.name()), shellWord(own.name()), own.tokenNumber()));
    }
  }

  private static String shellWord(String text) {
    return text.matches("[\\w./:-]+") ? text : "'" + text.replace("'", "'\\''") + "'";
  }
}
