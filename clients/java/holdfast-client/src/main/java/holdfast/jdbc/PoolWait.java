package holdfast.jdbc;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;

/**
 * Limits the wait for a pooled connection. JDBC has no timeout for one call, and a routing data
 * source must be called on the application's thread, so the limit interrupts that thread.
 */
final class PoolWait {
  private final Thread waiter = Thread.currentThread();
  private boolean finished;
  private boolean expired;

  private PoolWait() {}

  @SuppressWarnings("FutureReturnValueIgnored") // the timer has no result
  static Connection getConnection(DataSource dataSource, Duration limit) throws SQLException {
    PoolWait wait = new PoolWait();
    CompletableFuture<Boolean> timer = new CompletableFuture<>();
    timer.thenRun(wait::expire);
    timer.completeOnTimeout(true, limit.toMillis(), MILLISECONDS);
    try {
      return dataSource.getConnection();
    } catch (SQLException | RuntimeException e) {
      if (wait.finish()) {
        throw new SQLTransientConnectionException(
            "the pool gave no connection within "
                + limit.toMillis()
                + " ms: the database is unreachable, or all connections are in use. Threads must"
                + " return their connections before they wait for a lock",
            "08001",
            e);
      }
      throw e;
    } finally {
      wait.finish();
      timer.complete(false);
    }
  }

  private synchronized void expire() {
    if (!finished && !waiter.isInterrupted()) {
      expired = true;
      waiter.interrupt();
    }
  }

  /** Returns whether the limit has passed, and clears the interrupt that it caused. */
  private synchronized boolean finish() {
    if (expired && !finished) {
      Thread.interrupted();
    }
    finished = true;
    return expired;
  }
}
