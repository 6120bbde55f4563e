package holdfast.internal.session;

import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.config.Settings;
import java.util.List;
import java.util.function.Predicate;

/**
 * The closing of one client. Work that outlasts the grace is told that its lock is lost, but may
 * not stop at once. Its session is therefore renewed until it has returned, or a successor would
 * start beside it. Only daemon threads do that, so the process can exit meanwhile.
 */
final class Shutdown {
  private static final long POLL = 2 * Clock.MILLISECOND;
  private static final long BACKGROUND_POLL = 100 * Clock.MILLISECOND;
  // How long the caller waits for work that has outlasted the grace, after it was told.
  private static final long STOP_TIME = Clock.SECOND;
  private static final long THREAD_PATIENCE = 2 * Clock.SECOND;

  private final Sessions client;
  private final Settings settings;
  private final List<Session> sessions;

  // Never set. Waiting for it is a sleep that keeps an interrupt for later.
  private final Outcome<Boolean> timer = new Outcome<>();

  Shutdown(Sessions client, List<Session> sessions) {
    this.client = client;
    this.settings = client.settings;
    this.sessions = sessions;
  }

  /** Returns how long a caller waits for a shutdown that another thread has begun. */
  static long longestWait(Settings settings) {
    return settings.closeTimeout() + settings.ttl() + 2 * settings.patience() + THREAD_PATIENCE;
  }

  /** Runs a step on a thread that is not one of the workers, because closing waits for those. */
  static void inBackground(Runnable step) {
    Thread.ofPlatform().name("holdfast-close").daemon().start(step);
  }

  void run() {
    long grace = settings.closeTimeout();
    sessions.forEach(Session::beginClose);
    awaitAll(sessions, session -> !session.hasRunningWork(), grace);
    sessions.forEach(session -> session.lease.loseAll(Loss.CLOSED));
    awaitAll(sessions, session -> !session.hasRunningWork(), Math.min(grace, STOP_TIME));

    List<Session> working =
        grace == 0 ? List.of() : sessions.stream().filter(Session::awaitsWork).toList();
    working.forEach(Session::releaseHandles);
    settle(sessions);
    end(sessions.stream().filter(session -> !working.contains(session)).toList());
    if (working.isEmpty()) {
      stopThreads();
    } else {
      inBackground(() -> endAfterWork(working));
    }
  }

  private void endAfterWork(List<Session> working) {
    while (working.stream().anyMatch(Session::awaitsWork)) {
      timer.awaitUninterruptibly(BACKGROUND_POLL);
    }
    settle(working);
    end(working);
    stopThreads();
  }

  /** Ending a session before its releases would turn a successful run into a lost one. */
  private void settle(List<Session> ending) {
    ending.forEach(Session::releaseFinished);
    awaitAll(ending, Session::isSettled, settings.patience());
    awaitAll(ending, session -> !session.owesOutcome(), settings.ttl());
  }

  private void end(List<Session> ending) {
    ending.forEach(session -> session.lease.end(Loss.CLOSED));
    awaitAll(ending, session -> session.finished.isSet(), settings.patience());
    ending.forEach(Session::abort);
  }

  private void stopThreads() {
    client.rpc.close();
    client.workers.close(THREAD_PATIENCE);
  }

  private void awaitAll(List<Session> some, Predicate<Session> condition, long timeout) {
    long deadline = Clock.now() + timeout;
    while (!some.stream().allMatch(condition) && Clock.now() < deadline) {
      timer.awaitUninterruptibly(POLL);
    }
  }
}
