package holdfast.internal.session;

import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.config.Settings;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;

/**
 * The closing of one client. Work that outlasts the grace is told that its lock is lost, but may
 * not stop at once. Its session is therefore renewed until it has returned, or a successor would
 * start beside it. Only daemon threads do that, so the process can exit meanwhile. A grant that is
 * not released counts as such work.
 */
final class Shutdown {
  private static final long POLL = 2 * Clock.MILLISECOND;
  private static final long BACKGROUND_POLL = 100 * Clock.MILLISECOND;
  // How long the caller waits for work that has outlasted the grace, after it was told.
  private static final long STOP_TIME = Clock.SECOND;
  private static final long THREAD_PATIENCE = 2 * Clock.SECOND;
  private static final int MAX_NAMED_LOCKS = 20;

  private final Sessions client;
  private final Settings settings;
  private final List<Session> sessions;
  private final Set<Hold> abandoned = new HashSet<>();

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
    awaitAll(sessions, session -> !session.awaitsWork(), grace);
    for (Session session : sessions) {
      if (grace > 0) {
        session.lease.holds().stream().filter(Hold::hasWork).forEach(session::tellOfClose);
      }
      session.lease.loseAll(Loss.CLOSED);
    }
    awaitAll(sessions, session -> !session.awaitsWork(), Math.min(grace, STOP_TIME));

    List<Session> working =
        grace == 0 ? List.of() : sessions.stream().filter(Session::awaitsWork).toList();
    working.forEach(this::releaseAbandoned);
    settle(sessions);
    end(sessions.stream().filter(session -> !working.contains(session)).toList());
    if (working.isEmpty()) {
      stopThreads();
    } else {
      warnOfKept(working);
      inBackground(() -> endAfterWork(working));
    }
  }

  private void endAfterWork(List<Session> working) {
    while (working.stream().anyMatch(Session::awaitsWork)) {
      working.forEach(this::releaseAbandoned);
      timer.awaitUninterruptibly(BACKGROUND_POLL);
    }
    settle(working);
    end(working);
    stopThreads();
  }

  /** Frees the holds that no work will release, no sooner than the end of the session would. */
  private void releaseAbandoned(Session session) {
    for (Hold hold : session.lease.holds()) {
      if (hold.endsWithWork || !hold.isInUse() || !abandoned.add(hold)) {
        continue;
      }
      if (session.ttl > settings.ttl() || hold.want.hasLockDelay()) {
        long lockDelay = Clock.nanos(hold.want.options().getLockDelay());
        client.workers.runLater(session.ttl + lockDelay, () -> hold.release.start(true));
      } else {
        hold.release.start(true);
      }
    }
  }

  private void warnOfKept(List<Session> working) {
    List<String> names =
        working.stream()
            .filter(Session::awaitsWork)
            .flatMap(session -> session.lease.holds().stream())
            .filter(Hold::hasWork)
            .map(hold -> Checks.quote(hold.want.name()))
            .distinct()
            .sorted()
            .toList();
    if (names.isEmpty()) {
      return;
    }
    int named = Math.min(names.size(), MAX_NAMED_LOCKS);
    client.workers.warnBeforeExit(
        "the client is closed, but keeps these locks until they are released or the process ends: "
            + String.join(", ", names.subList(0, named))
            + (names.size() > named ? " and " + (names.size() - named) + " more" : "")
            + "; to free a lock, end its work or release its grant, or set a closeTimeout of zero"
            + " if no work outlasts the closing");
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
