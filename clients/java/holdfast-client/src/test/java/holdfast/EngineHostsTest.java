package holdfast;

import static holdfast.testsupport.SecureDatabase.administer;
import static holdfast.testsupport.TestServer.until;
import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.rpc.Json;
import holdfast.jdbc.PostgresEngine;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the table of standbys and read-only roles that all clients share. */
class EngineHostsTest extends EngineFixture {
  private static final Path TABLE = Path.of("../../conformance/testdata/postgresql-read-only.json");
  private static final Duration SHORT_WAIT = Duration.ofSeconds(7);
  private static final Map<String, String> HOSTS = new HashMap<>();
  private static final String FREEZE = " SET default_transaction_read_only = on";

  // One former primary serves as both kinds, so each kind has its own database on every host.
  private static final Map<String, TestDatabase> DATABASES = new HashMap<>();
  private static TestRelay down;

  @BeforeAll
  static void prepareHosts() throws IOException {
    TestDatabase shared = TestDatabase.shared();
    String createRoles =
        "CREATE ROLE writer LOGIN PASSWORD 'secret'; CREATE ROLE \"read-only\" LOGIN; ALTER ROLE \"read-only\"";
    shared.execute(createRoles + FREEZE);
    administer(createRoles + FREEZE);
    for (String kind : List.of("frozen", "retired")) {
      TestDatabase own = TestDatabase.create();
      own.execute(PostgresEngine.installSql(List.of("writer", "read-only"), List.of()));
      administer("CREATE DATABASE " + nameOf(own) + " OWNER writer");
      String target = kind.equals("frozen") ? "DATABASE " : "ROLE writer IN DATABASE ";
      administer("ALTER " + target + nameOf(own) + FREEZE);
      DATABASES.put(kind, own);
      HOSTS.put(kind, hostOf(TestServer.resource("POSTGRES_SECURE")));
    }
    String written = shared.execute("SELECT pg_current_wal_flush_lsn()").getFirst();
    String caughtUp = "SELECT 1 FROM pg_stat_replication WHERE replay_lsn >= '" + written + "'";
    until("the standby to catch up", () -> !shared.execute(caughtUp).isEmpty());
    down = new TestRelay(shared.address());
    down.cut();
    HOSTS.put("down", down.address());
    HOSTS.put("primary", shared.address());
    HOSTS.put("standby", hostOf(shared.replicaJdbcUrl()));
  }

  @AfterAll
  static void closeRelay() throws IOException {
    down.close();
  }

  static Stream<Named<Json>> cases() throws IOException {
    return Json.parse(Files.readAllBytes(TABLE)).objects("cases").stream()
        .map(row -> Named.of(row.text("role") + " on " + row.texts("hosts"), row));
  }

  @ParameterizedTest
  @MethodSource("cases")
  void verdicts(Json row) throws Exception {
    List<String> hosts = row.texts("hosts");
    TestDatabase own = DATABASES.get(hosts.contains("retired") ? "retired" : "frozen");
    HoldfastClient onPrimary = connect(builder(own.jdbcUrl()));
    HoldfastClient tested = connect(builder(urlOf(hosts, own, row.text("role"))));
    Grant held = onPrimary.acquire(name, WAIT);
    if (row.text("read").equals("fails")) {
      assertThrows(UnavailableException.class, () -> tested.inspect(name));
    } else {
      assertEquals(
          hosts.contains("primary") ? List.of(held.token()) : List.of(),
          tested.inspect(name).holders().stream().map(Holder::token).toList());
    }
    held.close();

    switch (row.text("lock")) {
      case "works" -> {
        String token = tested.acquire(name, WAIT).token();
        assertEquals(token, onPrimary.inspect(name).holders().getFirst().token());
      }
      case "read-only" -> timeToFail(tested, HOUR, "default_transaction_read_only");
      case "standby" -> assertWaitedOut(tested, "it is a standby");
      case "temporary" -> assertWaitedOut(tested, "connection");
      default -> throw new AssertionError(row.text("lock"));
    }
  }

  @Test
  @Tag("full")
  void standbyIsGivenUpAfterAMinute() {
    String url = urlOf(List.of("standby"), DATABASES.get("frozen"), "writer");
    assertTrue(timeToFail(connect(builder(url)), HOUR, "it is a standby").toSeconds() >= 59);
  }

  @Test
  void hostThatIsDownHidesNoWrongPassword() {
    String url = urlOf(List.of("frozen", "down"), DATABASES.get("frozen"), "writer");
    HoldfastClient wrong = connect(builder(url + "&password=wrong"));
    assertThrows(DeniedException.class, () -> wrong.acquire(name, WAIT));
  }

  // A login at a frozen primary takes as long as the rest of the lease.
  @Test
  void loginsAvoidTheHostThatHasFailed() throws Exception {
    try (TestRelay first = new TestRelay(database.address());
        TestRelay second = new TestRelay(database.address())) {
      String hosts = first.address() + "," + second.address();
      String url = database.jdbcUrlThrough(first).replace(first.address(), hosts);
      first.cut();
      Grant held = connect(builder(url).ttl(Duration.ofMinutes(1))).acquire(name, WAIT);
      int refused = first.connections();
      assertTrue(Renewals.awaitNext(held));
      assertEquals(refused, first.connections(), "the keepalives' login has not followed");

      first.forwardTo(database.address());
      int accepted = second.connections();
      second.silence();
      assertTrue(Renewals.awaitNext(held));
      assertEquals(accepted, second.connections(), "the silent host was tried first");
    }
  }

  private void assertWaitedOut(HoldfastClient tested, String cause) {
    assertTrue(timeToFail(tested, SHORT_WAIT, cause).compareTo(SHORT_WAIT.minusSeconds(1)) >= 0);
  }

  private Duration timeToFail(HoldfastClient tested, Duration wait, String cause) {
    long start = System.nanoTime();
    var error =
        assertThrows(
            UnavailableException.class, () -> tested.acquire(name, LockOptions.waitAtMost(wait)));
    assertTrue(error.getMessage().contains(cause), error::toString);
    return Duration.ofNanos(System.nanoTime() - start);
  }

  private static String urlOf(List<String> hosts, TestDatabase own, String role) {
    return "jdbc:postgresql://%s/%s?user=%s&password=secret"
        .formatted(hosts.stream().map(HOSTS::get).collect(joining(",")), nameOf(own), role);
  }

  private static String nameOf(TestDatabase own) {
    return URI.create(own.dsn()).getPath().substring(1);
  }

  private static String hostOf(String jdbcUrl) {
    return URI.create(jdbcUrl.substring("jdbc:".length())).getAuthority();
  }
}
