package holdfast;

import static holdfast.testsupport.TestServer.until;

import holdfast.ClientFixture.Background;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Gives each test a lock name and two clients of the PostgreSQL engine. */
@Execution(ExecutionMode.CONCURRENT)
abstract class EngineFixture {
  static final Duration HOUR = Duration.ofHours(1);

  // A wait that ends asks once more, which would hide a grant that the client has missed.
  static final LockOptions WAIT = LockOptions.waitAtMost(HOUR);

  private final Queue<HoldfastClient> clients = new ConcurrentLinkedQueue<>();
  final TestDatabase database = TestDatabase.shared();
  final String name = TestServer.uniqueName();
  final HoldfastClient client = connect(builder(database.jdbcUrl()));
  final HoldfastClient other = connect(builder(database.jdbcUrl()).label("other"));

  @AfterEach
  void closeClients() {
    clients.forEach(HoldfastClient::close);
  }

  /** No keepalive is due before the test ends, unless it sets a shorter TTL. */
  static HoldfastClient.Builder builder(String url) {
    return HoldfastClient.builder().engine(url).ttl(HOUR).closeTimeout(Duration.ZERO);
  }

  final HoldfastClient connect(HoldfastClient.Builder builder) {
    HoldfastClient made = builder.build();
    clients.add(made);
    return made;
  }

  /** Returns a client that sends a keepalive every five seconds. */
  final HoldfastClient attentiveClient(String url) {
    return connect(builder(url).ttl(Renewals.TTL));
  }

  /** Starts an acquire, and returns when it is queued. */
  final Background<Grant> enqueue(HoldfastClient asking, LockOptions options) {
    int before = state().waiters();
    var waiter = new Background<>(() -> asking.acquire(name, options));
    until("the request to be queued", () -> waiter.task.isDone() || state().waiters() > before);
    return waiter;
  }

  final LockInfo state() {
    try {
      return other.inspect(name);
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  static int connectionsTo(TestDatabase own) {
    List<String> pids =
        own.execute(
            "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'holdfast engine'");
    return pids.size();
  }
}
