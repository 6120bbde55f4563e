package holdfast.internal.spring;

import static java.lang.System.Logger.Level.DEBUG;

import java.sql.Connection;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/** The joined connections of this process. While there are any, a thread watches the idle ones. */
final class JoinedConnections {
  static final Runnable AT_END_OF_JOB = JoinedConnections::leaveEndedJobs;

  // Two ticks are well within the time that a successor waits for a session to end.
  private static final Duration TICK = Duration.ofMillis(500);

  private static final Map<Connection, JoinedConnection> ALL = new ConcurrentHashMap<>();
  private static final AtomicBoolean WATCHED = new AtomicBoolean();

  private JoinedConnections() {}

  static @Nullable JoinedConnection find(Connection driver) {
    return ALL.get(driver);
  }

  static void add(Connection driver, JoinedConnection joined) {
    ALL.put(driver, joined);
    watchIfNeeded();
  }

  static void remove(Connection driver, JoinedConnection joined) {
    ALL.remove(driver, joined);
  }

  /** Returns how many connections of a data source have recently been found closed in its pool. */
  static long countClosed(FencedSource source) {
    return ALL.values().stream().filter(each -> each.source == source && each.isClosed()).count();
  }

  private static void leaveEndedJobs() {
    ALL.values().forEach(JoinedConnection::leaveEndedJobs);
  }

  private static void watchIfNeeded() {
    if (!ALL.isEmpty() && WATCHED.compareAndSet(false, true)) {
      Thread watcher =
          new Thread(
              null,
              JoinedConnections::watch,
              "holdfast-connections",
              0,
              /* inheritThreadLocals= */ false);
      watcher.setDaemon(true);
      watcher.start();
    }
  }

  private static void watch() {
    try {
      while (!ALL.isEmpty()) {
        Thread.sleep(TICK.toMillis());
        ALL.values().forEach(JoinedConnection::tick);
      }
    } catch (InterruptedException e) {
      System.getLogger("holdfast").log(DEBUG, "the watch of joined connections was interrupted", e);
    } finally {
      WATCHED.set(false);
      watchIfNeeded(); // a connection may have joined since the last look
    }
  }
}
