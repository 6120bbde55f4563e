package holdfast.internal.engine;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Json;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import org.junit.jupiter.api.Test;

class EngineSessionTest {
  private static final long TIMEOUT = Clock.nanos(TestServer.PATIENCE);
  private static final Duration HOUR = Duration.ofHours(1);

  // If its answer is lost, the caller has no token with which to take the minimum back.
  @Test
  void cancellingAGrantedRequestEndsItsMinimum() throws Exception {
    TestDatabase database = TestDatabase.shared();
    Workers workers = new Workers();
    Login login = new Login(database.jdbcUrl(), Properties::new);
    Link link = new Link(login, new Failures("db"), workers, TIMEOUT);
    try {
      String id = UUID.randomUUID().toString();
      var opening =
          Map.of("session", id, "ttl_ms", HOUR.toMillis(), "channel", "c", "label", "", "host", "");
      link.ask(Queries.of("open", opening), TIMEOUT);
      Settings settings = Settings.load(Map.of(), null, HOUR, Duration.ZERO, "test", null, null);
      var session = new EngineSession(id, settings, login, link);
      String lock = TestServer.uniqueName();
      Json call =
          Json.EMPTY
              .with("request", Json.EMPTY.with("lane", 1L).with("n", 1L))
              .with("lock", lock)
              .with("oncePerMs", HOUR.toMillis());
      String requests =
          "SELECT state FROM holdfast.holdfast_request WHERE lock = '%s' AND state IN ('held', 'waiting') ORDER BY 1"
              .formatted(lock);

      assertNotNull(((Step.Alone) session.acquire(call, TIMEOUT)).respond());
      assertEquals(List.of("held", "waiting"), database.execute(requests));
      session.cancel(EngineSession.requestOf(call), TIMEOUT);
      assertEquals(List.of(), database.execute(requests));
    } finally {
      link.close();
      workers.close(TIMEOUT);
    }
  }
}
