package holdfast.internal;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;

/**
 * The threads of one client. They are daemon platform threads, which neither the application's
 * pools nor its virtual threads can keep from running. Idle ones end by themselves.
 */
public final class Workers {
  private static final int MAX_SHORT_CALLS = 32;
  private static final long IDLE_SECONDS = 5;

  private final Queue<Thread> threads = new ConcurrentLinkedQueue<>();
  private final Retries retries = new Retries();
  private final ThreadPoolExecutor shortCalls;
  private final ThreadPoolExecutor longCalls;
  private final ThreadPoolExecutor orderedCalls;
  private final ScheduledThreadPoolExecutor timer;

  /** Creates the pools, without a thread. */
  public Workers() {
    // Only a closed client rejects tasks, and it has already failed their calls.
    RejectedExecutionHandler discard = new ThreadPoolExecutor.DiscardPolicy();
    shortCalls =
        new ThreadPoolExecutor(
            MAX_SHORT_CALLS,
            MAX_SHORT_CALLS,
            IDLE_SECONDS,
            SECONDS,
            new LinkedBlockingQueue<>(),
            task -> create("call", task),
            discard);
    shortCalls.allowCoreThreadTimeOut(true);
    longCalls =
        new ThreadPoolExecutor(
            0,
            Integer.MAX_VALUE,
            IDLE_SECONDS,
            SECONDS,
            new SynchronousQueue<>(),
            task -> create("wait", task),
            discard);
    orderedCalls =
        new ThreadPoolExecutor(
            1,
            1,
            IDLE_SECONDS,
            SECONDS,
            new LinkedBlockingQueue<>(),
            task -> create("engine", task),
            discard);
    orderedCalls.allowCoreThreadTimeOut(true);
    timer = new ScheduledThreadPoolExecutor(1, task -> create("timer", task), discard);
    // The timer's queue uses convert, whose first call initializes a class. If that happened in a
    // full heap, the class would be unusable for good.
    timer.setKeepAliveTime(NANOSECONDS.convert(IDLE_SECONDS, SECONDS), NANOSECONDS);
    timer.allowCoreThreadTimeOut(true);
    timer.setRemoveOnCancelPolicy(true);
  }

  /** Returns the steps that {@link #recover} repeats. */
  public Retries retries() {
    return retries;
  }

  /**
   * Repeats the steps that have failed, and returns whether none is left. A pool whose last thread
   * has died in a full heap could not replace it, so this does.
   */
  public boolean recover() {
    revive(timer);
    revive(shortCalls);
    revive(orderedCalls);
    return retries.runAll();
  }

  private static void revive(ThreadPoolExecutor pool) {
    if (!pool.getQueue().isEmpty()) {
      pool.prestartCoreThread();
    }
  }

  /** Runs a task on a new thread. This takes no lock. */
  public Thread start(String name, Runnable task) {
    Thread thread = create(name, task);
    try {
      thread.start();
    } catch (OutOfMemoryError e) {
      threads.remove(thread);
      throw e;
    }
    return thread;
  }

  /** Runs an attempt of a call that the server answers at once. */
  public void runShort(Runnable task) {
    shortCalls.execute(task);
  }

  /** Runs a task after all earlier tasks of this method have ended. */
  public void runInOrder(Runnable task) {
    orderedCalls.execute(task);
  }

  /** Runs a task that may block for any time. */
  public void runLong(Runnable task) {
    longCalls.execute(task);
  }

  /** Runs a task that does not block, after a delay in nanoseconds, and again if it throws. */
  public Future<?> schedule(long delay, Runnable task) {
    return timer.schedule(retries.step(task), delay, NANOSECONDS);
  }

  /** Runs a task that does not block after a delay, with no way to cancel it. */
  @SuppressWarnings("FutureReturnValueIgnored") // such tasks report through their calls
  public void runLater(long delay, Runnable task) {
    schedule(delay, task);
  }

  /** Logs a warning on another thread, because the application's log handler may block. */
  public void warn(String message) {
    Runnable log = () -> System.getLogger("holdfast").log(Level.WARNING, message);
    retries.step(() -> start("log", log)).run();
  }

  /** Like {@link #warn}, but waits up to a second for the log, because the process may end next. */
  public void warnBeforeExit(String message) {
    // The JDK's logging removes its handlers in a shutdown hook of its own.
    Runnable log =
        isExiting()
            ? () -> System.err.println("holdfast: " + message)
            : () -> System.getLogger("holdfast").log(Level.WARNING, message);
    join(start("log", log), Clock.now() + Clock.SECOND);
  }

  private static boolean isExiting() {
    try {
      Runtime.getRuntime().removeShutdownHook(new Thread(() -> {}));
      return false;
    } catch (IllegalStateException e) {
      return true;
    }
  }

  /** Stops the pools, and waits up to a number of nanoseconds for all threads to end. */
  public void close(long patience) {
    List.of(timer, shortCalls, longCalls, orderedCalls).forEach(ThreadPoolExecutor::shutdownNow);
    long deadline = Clock.now() + patience;
    for (Thread thread : threads) {
      if (thread != Thread.currentThread()) {
        join(thread, deadline);
      }
    }
  }

  /** Waits for a thread's end or the deadline. An interrupt is kept for later. */
  public static void join(Thread thread, long deadline) {
    boolean interrupted = false;
    while (thread.isAlive() && Clock.now() < deadline) {
      try {
        NANOSECONDS.timedJoin(thread, deadline - Clock.now());
      } catch (InterruptedException e) {
        interrupted = true;
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private Thread create(String name, Runnable task) {
    threads.removeIf(thread -> thread.getState() == Thread.State.TERMINATED);
    Thread thread = new Thread(null, task, "holdfast-" + name, 0, /* inheritThreadLocals= */ false);
    thread.setDaemon(true);
    threads.add(thread);
    return thread;
  }
}
