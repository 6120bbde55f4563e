package holdfast.internal.session;

import holdfast.InvalidException;
import holdfast.internal.Clock;
import holdfast.internal.rpc.RpcException;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Limits how long a scheduler's jobs wait for an absent service. They share one deadline, because a
 * scheduler may have only one thread.
 */
final class Outage {
  private static final long PATIENCE = 30 * Clock.SECOND;
  private static final long PROBE_INTERVAL = 5 * Clock.SECOND;
  private static final long NONE = Clock.FOREVER;

  private final Sessions sessions;
  private final AtomicLong since = new AtomicLong(NONE);
  private volatile boolean abandoned;

  Outage(Sessions sessions) {
    this.sessions = sessions;
  }

  /** Returns when a job that has had no answer since a time must stop waiting. */
  long deadline(long askedAt) {
    return abandoned ? 0 : Math.min(since.get(), askedAt) + PATIENCE;
  }

  /** Records that a job has had no answer since a time. */
  void begin(long askedAt) {
    if (since.compareAndSet(NONE, askedAt) && !sessions.isClosing()) {
      sessions.workers.start("probe", () -> awaitService(askedAt));
    }
  }

  /** Records an answer of the service. */
  void end() {
    since.set(NONE);
  }

  /** Ends the waits for good, because the application is stopping. */
  void abandon() {
    abandoned = true;
  }

  boolean isAbandoned() {
    return abandoned;
  }

  /** The next job may come a day later, and must not take a new outage for this one. */
  private void awaitService(long began) {
    try {
      do {
        sessions.pause(PROBE_INTERVAL);
      } while (since.get() == began && !answers());
    } catch (InterruptedException | InvalidException e) {
      // The client is closed.
    } finally {
      since.compareAndSet(began, NONE);
    }
  }

  private boolean answers() throws InterruptedException {
    try {
      sessions.getLock("holdfast/health");
      return true;
    } catch (RpcException e) {
      return !e.isTransient();
    }
  }
}
