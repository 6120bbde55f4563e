package holdfast;

import static java.util.concurrent.TimeUnit.SECONDS;

import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Gives each test a lock name and two clients of the shared server. */
@Execution(ExecutionMode.CONCURRENT)
abstract class ClientFixture {
  static final LockOptions DEFAULTS = LockOptions.defaults();
  static final Duration HOUR = Duration.ofHours(1);

  private static final Logger LOGGER = Logger.getLogger("holdfast");
  private static final Queue<String> WARNINGS = new ConcurrentLinkedQueue<>();

  static {
    LOGGER.setUseParentHandlers(false);
    LOGGER.addHandler(
        new Handler() {
          @Override
          public void publish(LogRecord entry) {
            WARNINGS.add(entry.getMessage());
          }

          @Override
          public void flush() {}

          @Override
          public void close() {}
        });
  }

  private final List<HoldfastClient> clients = new ArrayList<>();
  final TestServer server = TestServer.shared();
  final String name = TestServer.uniqueName();
  final HoldfastClient client = connect(builder());
  final HoldfastClient other = connect(builder().label("other"));

  /** Work on a thread of its own. */
  static final class Background<T> {
    final FutureTask<T> task;
    final Thread thread;

    Background(Callable<T> work) {
      task = new FutureTask<>(work);
      thread = new Thread(task);
      thread.setDaemon(true);
      thread.start();
    }

    T result() throws InterruptedException, ExecutionException, TimeoutException {
      return task.get(TestServer.PATIENCE.toSeconds(), SECONDS);
    }

    Throwable failure() throws InterruptedException, TimeoutException {
      try {
        throw new AssertionError("the work returned " + result());
      } catch (ExecutionException e) {
        return e.getCause();
      }
    }
  }

  @AfterEach
  void closeClients() {
    clients.forEach(HoldfastClient::close);
  }

  /** No keepalive is due before the test ends, unless it sets a shorter TTL. */
  final HoldfastClient.Builder builder() {
    return HoldfastClient.builder()
        .environment(server.environment())
        .ttl(HOUR)
        .closeTimeout(Duration.ZERO);
  }

  final HoldfastClient connect(HoldfastClient.Builder builder) {
    HoldfastClient made = builder.build();
    clients.add(made);
    return made;
  }

  /** Returns a client that learns of a revocation within five seconds. */
  final HoldfastClient attentiveClient() {
    return connect(builder().ttl(Renewals.TTL));
  }

  final LockInfo state(String lock) {
    try {
      return other.inspect(lock);
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  final void awaitFree(String lock) {
    TestServer.until(
        lock + " to be free",
        () -> {
          LockInfo state = state(lock);
          return state.holders().isEmpty() && state.waiters() == 0;
        });
  }

  final void awaitWaiters(int count) {
    TestServer.until(count + " waiters", () -> state(name).waiters() == count);
  }

  final void revoke(Grant grant) {
    server.cli("lock", "revoke", grant.name(), "--now", "--token", "" + grant.tokenNumber());
  }

  static boolean warned(String lock, String text) {
    return WARNINGS.stream().anyMatch(line -> line.contains(lock) && line.contains(text));
  }
}
