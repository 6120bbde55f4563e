package holdfast.internal;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongSupplier;
import org.jspecify.annotations.Nullable;

/**
 * Limits the wait for a pooled connection. JDBC has no timeout for one call, and a routing data
 * source must be called on the application's thread, so the limit interrupts that thread. Times are
 * in nanoseconds.
 */
public final class PoolWait {
  /** The limit for a call that does not wait. */
  public static final long DEFAULT_LIMIT = 3 * Clock.SECOND;

  private final Thread waiter = Thread.currentThread();
  private final LongSupplier extension;
  private @Nullable CompletableFuture<Boolean> timer;
  private long allowed;
  private boolean finished;
  private boolean expired;

  /** Asks a pool for a connection. */
  @FunctionalInterface
  public interface Source {
    /** Returns the connection. */
    Connection get() throws SQLException;
  }

  /** The end of a wait by the library's own limit. */
  public static final class Expired extends SQLTransientConnectionException {
    private static final long serialVersionUID = 1L;

    /** Creates the error for a wait of this length. */
    public Expired(long waited, @Nullable Throwable cause) {
      super(advice(waited), "08001", cause);
    }
  }

  private PoolWait(LongSupplier extension) {
    this.extension = extension;
  }

  /** Names the likely causes of a long wait. */
  public static String advice(long waited) {
    return "the pool gave no connection within "
        + waited / Clock.MILLISECOND
        + " ms: the database is unreachable, or all connections are in use. Threads must"
        + " return their connections before they wait for a lock";
  }

  /** Returns a connection within a fixed limit. */
  public static Connection borrow(Source source, long limit) throws SQLException {
    return borrow(source, limit, () -> 0);
  }

  /**
   * Returns a connection within a limit that can grow.
   *
   * @param extension returns more time, or 0, whenever the limit passes. It must not block, and is
   *     not running once this method has ended.
   */
  public static Connection borrow(Source source, long limit, LongSupplier extension)
      throws SQLException {
    PoolWait wait = new PoolWait(extension);
    try {
      wait.allow(limit);
      return source.get();
    } catch (SQLException | RuntimeException e) {
      if (wait.finish()) {
        throw new Expired(wait.allowed, e);
      }
      throw e;
    } finally {
      wait.finish();
    }
  }

  @SuppressWarnings("FutureReturnValueIgnored") // the timer has no result
  private synchronized void allow(long time) {
    allowed += time;
    CompletableFuture<Boolean> next = new CompletableFuture<>();
    timer = next;
    next.thenRun(this::extendOrExpire);
    next.completeOnTimeout(true, time, NANOSECONDS);
  }

  private synchronized void extendOrExpire() {
    if (finished) {
      return;
    }
    long more = extension.getAsLong();
    if (more > 0) {
      allow(more);
    } else if (!waiter.isInterrupted()) {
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
    if (timer != null) {
      timer.complete(false);
    }
    return expired;
  }
}
