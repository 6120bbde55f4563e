package holdfast.internal.engine;

import holdfast.internal.Clock;
import holdfast.internal.PostgresDriver;
import holdfast.internal.Workers;
import holdfast.internal.rpc.RpcException;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * Receives the notifications of grants, on a thread and a connection that end when nothing waits.
 */
final class Listener {
  private static final long LINGER = 10 * Clock.SECOND;
  private static final long TIMEOUT = 5 * Clock.SECOND;
  private static final long PAUSE_AFTER_FAILURE = Clock.SECOND;
  private static final int READ_MILLIS = 500;

  private enum State {
    STOPPED,
    CONNECTING,
    LISTENING
  }

  final String channel = "holdfast_" + UUID.randomUUID().toString().replace("-", "");
  private final Link link;
  private final Workers workers;
  private final Consumer<String> receiver;
  private volatile State state = State.STOPPED;
  private volatile long neededUntil;

  /** The receiver gets the name of a granted request, or "" if notifications may have been lost. */
  Listener(Link link, Workers workers, Consumer<String> receiver) {
    this.link = link;
    this.workers = workers;
    this.receiver = receiver;
  }

  boolean isListening() {
    return state == State.LISTENING;
  }

  synchronized void setNeeded(boolean needed) {
    neededUntil = needed ? Long.MAX_VALUE : Math.min(neededUntil, Clock.now() + LINGER);
    if (needed && state == State.STOPPED) {
      workers.runLong(this::run);
      state = State.CONNECTING;
    }
  }

  private boolean isNeeded() {
    return Clock.now() < neededUntil && !Thread.currentThread().isInterrupted();
  }

  private synchronized boolean stopUnlessNeeded() {
    state = isNeeded() ? State.CONNECTING : State.STOPPED;
    return state == State.STOPPED;
  }

  private void run() {
    while (!stopUnlessNeeded()) {
      try {
        try {
          link.use(TIMEOUT, this::listen);
        } finally {
          link.disconnect();
        }
      } catch (RpcException | RuntimeException | Error e) {
        LockSupport.parkNanos(PAUSE_AFTER_FAILURE); // the waiters poll meanwhile
      }
    }
  }

  private boolean listen(Connection connection) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(Queries.of("listen", Map.of("channel", channel)));
    }
    state = State.LISTENING;
    try {
      receiver.accept("");
      while (isNeeded()) {
        PostgresDriver.notifications(connection, READ_MILLIS).forEach(receiver);
      }
      return true;
    } finally {
      state = State.CONNECTING;
      receiver.accept("");
    }
  }
}
