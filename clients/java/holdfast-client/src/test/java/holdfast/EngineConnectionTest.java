package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.ClientFixture.Background;
import holdfast.jdbc.PostgresEngine;
import holdfast.testsupport.SecureDatabase;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

class EngineConnectionTest extends EngineFixture {
  private static final String SECRET = "not-the-password";

  @Test
  void builderRefusesWrongSettingsWithoutShowingThem() {
    for (String url :
        List.of(
            "postgres://app:" + SECRET + "@127.0.0.1/shop",
            "jdbc:postgresql://app:" + SECRET + "@127.0.0.1/shop",
            "jdbc:postgresql://127.0.0.1:port/shop?password=" + SECRET,
            "jdbc:mysql://127.0.0.1/shop?password=" + SECRET)) {
      assertFails(InvalidException.class, "want jdbc:postgresql:", () -> builder(url));
    }
    String url = database.jdbcUrl() + "&password=" + SECRET;
    assertFails(
        InvalidException.class, "both set", () -> builder(url).servers("127.0.0.1").build());
    HoldfastClient made =
        connect(builder(url).environment(Map.of("HOLDFAST_ENGINE", "x", "HOLDFAST_CA", "absent")));
    assertFalse(made.toString().contains(SECRET));
  }

  @Test
  void firstLockInstallsTheEngineButAReadDoesNot() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      assertEquals(List.of(), connect(builder(own.jdbcUrl())).inspect(name).holders());
      assertEquals(List.of(), own.execute("SELECT 1 FROM pg_namespace WHERE nspname = 'holdfast'"));
      var rival =
          new Background<>(
              () -> connect(builder(own.jdbcUrl())).withLock(name, WAIT, Grant::tokenNumber));
      long number = connect(builder(own.pooledJdbcUrl())).withLock(name, WAIT, Grant::tokenNumber);
      assertNotEquals(number, rival.result());
    }
  }

  @Test
  void allSessionsShareThreeConnectionsUntilTheClientCloses() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      HoldfastClient only = attentiveClient(own.jdbcUrl());
      Grant held = only.acquire(name, WAIT);
      for (int hours = 1; hours <= 8; hours++) {
        LockOptions options = WAIT.minTtl(Duration.ofHours(hours));
        new Background<>(() -> only.acquire(name, options));
      }
      until(
          "the waiters",
          () ->
              own.execute("SELECT 1 FROM holdfast.holdfast_request WHERE state = 'waiting'").size()
                  == 8);
      assertTrue(Renewals.awaitNext(held));
      until("the listener", () -> connectionsTo(own) >= 3);
      assertEquals(3, connectionsTo(own));
      only.close();
      until("the connections to close", () -> connectionsTo(own) == 0);
      assertEquals(List.of(), own.execute("TABLE holdfast.holdfast_session"));
    }
  }

  @Test
  void holderAndWaiterOutlastAnOutage() throws Exception {
    try (TestRelay relay = new TestRelay(database.address())) {
      HoldfastClient distant =
          connect(builder(database.jdbcUrlThrough(relay)).ttl(Duration.ofMinutes(1)));
      Grant held = distant.acquire(name, WAIT);
      var waiter = enqueue(distant, WAIT);
      relay.cut();
      int before = relay.connections();
      until("some failed logins", () -> relay.connections() > before + 3);
      relay.forwardTo(database.address());
      held.close();
      assertTrue(waiter.result().tokenNumber() > held.tokenNumber());
    }
  }

  @Test
  void silentConnectionsAreReplaced() throws Exception {
    try (TestRelay relay = new TestRelay(database.address())) {
      Grant held = attentiveClient(database.jdbcUrlThrough(relay)).acquire(name, WAIT);
      assertTrue(Renewals.awaitNext(held));
      relay.silence();
      assertTrue(Renewals.awaitNext(held));
      held.close();
      assertTrue(other.acquire(name, WAIT).isHeld());
    }
  }

  @Test
  void absentDatabaseIsAwaitedOnlyForTheWait() throws Exception {
    try (TestRelay relay = new TestRelay(database.address())) {
      relay.cut();
      HoldfastClient distant =
          connect(builder(database.jdbcUrlThrough(relay) + "&password=" + SECRET));
      var patient = new Background<>(() -> distant.acquire(name, WAIT));
      assertFails(UnavailableException.class, relay.address(), () -> distant.tryAcquire(name));
      relay.forwardTo(database.address());
      assertTrue(patient.result().isHeld());
    }
  }

  // An asynchronous standby that takes over can lack the newest grants and releases.
  @Test
  void keepaliveRepairsWhatAFailoverHasLost() throws Exception {
    HoldfastClient attentive = attentiveClient(database.jdbcUrl());
    Grant forgotten = attentive.acquire(name + "/forgotten");
    Grant kept = attentive.acquire(name + "/kept");
    releaseAndUndo(attentive.acquire(name));
    database.execute(
        "DELETE FROM holdfast.holdfast_request WHERE lock = '%s'".formatted(forgotten.name()));
    assertTrue(forgotten.awaitLoss(TestServer.PATIENCE));
    assertTrue(other.acquire(name, WAIT).isHeld());
    assertTrue(kept.isHeld());
  }

  // No keepalive is due, so only the reconnect can free the lock.
  @Test
  void reconnectDropsAGrantThatACrashHasBroughtBack() throws Exception {
    try (TestRelay relay = new TestRelay(database.address())) {
      HoldfastClient distant = connect(builder(database.jdbcUrlThrough(relay)));
      releaseAndUndo(distant.acquire(name, WAIT));
      assertEquals(Optional.empty(), other.tryAcquire(name));
      relay.cut();
      relay.forwardTo(database.address());
      distant.acquire(name + "/next", WAIT);
      until("the grant to be dropped", () -> state().holders().isEmpty());
    }
  }

  private void releaseAndUndo(Grant grant) {
    String saved = "SELECT r::text FROM holdfast.holdfast_request AS r WHERE lock = ";
    String row = database.execute(saved + "'" + grant.name() + "'").getFirst();
    grant.close();
    database.execute(
        "INSERT INTO holdfast.holdfast_request SELECT ($row$%s$row$::holdfast.holdfast_request).*"
            .formatted(row));
  }

  @Test
  void cancellationWaitsForTheDiskButAPlainReleaseDoesNot() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      HoldfastClient only = connect(builder(own.jdbcUrl()));
      Grant held = only.acquire(name, WAIT);
      own.execute(
          """
          CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
            INSERT INTO public.audit VALUES (OLD.state || ' ' || current_setting('synchronous_commit'));
            RETURN NULL;
          END$$;
          CREATE CONSTRAINT TRIGGER note AFTER DELETE ON holdfast.holdfast_request
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.note()""");
      var waiter = new Background<>(() -> only.acquire(name, WAIT));
      until("the waiter", () -> !own.execute("TABLE holdfast.holdfast_waiters").isEmpty());
      waiter.thread.interrupt();
      until("the cancellation", () -> own.execute("TABLE holdfast.holdfast_waiters").isEmpty());
      assertEquals(List.of("waiting on"), own.takeAudit());

      // A stall must not turn this into a long hold, which is synced for the history.
      own.execute("UPDATE holdfast.holdfast_request SET since = since + interval '1 h'");
      held.close();
      assertEquals(List.of("held off"), own.takeAudit());
    }
  }

  // Each client has its own channel, and so added its own LISTEN to pg_stat_statements.
  @Test
  void listenersShareOneEntryOfTheStatistics() throws Exception {
    try (SecureDatabase counted = new SecureDatabase()) {
      String url = counted.jdbcUrl();
      HoldfastClient holder = connect(builder(url).engine(url, counted::properties));
      HoldfastClient second = connect(builder(url).engine(url, counted::properties));
      holder.acquire(name, WAIT);
      new Background<>(() -> holder.acquire(name, WAIT));
      new Background<>(() -> second.acquire(name, WAIT));
      String call = "holdfast_listen(c.channel";
      until("both clients to listen", () -> counted.calls(call) >= 2);
      assertEquals(1, counted.statements().stream().filter(text -> text.contains(call)).count());
      assertFalse(counted.statements().stream().anyMatch(text -> text.startsWith("LISTEN")));
      second.close();
      holder.close();
    }
  }

  @Test
  void keepaliveNeedNotListAGrantThatIsNewerThanItsAnswer() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      HoldfastClient attentive = attentiveClient(own.jdbcUrl());
      Grant older = attentive.acquire(name + "/older", WAIT);
      Grant newer;
      try (var pause = new CommitPause(own, "UPDATE ON holdfast.holdfast_session")) {
        pause.awaitTransaction();
        newer = attentive.acquire(name, WAIT);
      }
      assertTrue(Renewals.awaitNext(older));
      assertTrue(Renewals.awaitNext(newer));
    }
  }

  @Test
  void droppedTablesEndTheLeaseAndAreInstalledAgain() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      HoldfastClient attentive = attentiveClient(own.jdbcUrl());
      Grant held = attentive.acquire(name, WAIT);
      own.execute("DROP SCHEMA holdfast CASCADE");
      assertTrue(held.awaitLoss(TestServer.PATIENCE));
      assertTrue(attentive.acquire(name, WAIT).isHeld());
    }
  }

  @Test
  void firstLockRepairsAnEngineThatLacksATable() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      own.cli("engine", "install");
      own.execute("DROP TABLE holdfast.holdfast_session CASCADE");
      assertTrue(connect(builder(own.jdbcUrl())).acquire(name).isHeld());
    }
  }

  @Test
  void primaryIsFoundAlthoughThePoolPrefersAStandby() throws Exception {
    String both = database.replicaJdbcUrl().replaceFirst("(//[^/]+)", "$1," + database.address());
    assertTrue(connect(builder(both + "&targetServerType=secondary")).acquire(name, WAIT).isHeld());
  }

  @Test
  void roleWithoutRightsFailsAtOnceUntilAMigrationGrantsThem() throws Exception {
    String role = "o'brien $$ " + UUID.randomUUID();
    try (TestDatabase own = TestDatabase.create()) {
      own.execute("CREATE ROLE \"" + role + "\" LOGIN");
      Properties login = new Properties();
      login.setProperty("user", role);
      String url = own.jdbcUrl().replaceFirst("&user=.*", "");
      HoldfastClient limited = connect(builder(url).engine(url, () -> login));
      assertFails(
          DeniedException.class,
          "can replace holdfast engine install",
          () -> limited.acquire(name, LockOptions.waitAtMost(HOUR)));
      own.execute(PostgresEngine.installSql(List.of(role), List.of()));
      assertTrue(limited.runOnceFor(name, "monday", WAIT.maxHold(HOUR), _ -> {}));
    }
  }

  @Test
  void wrongLoginFailsAtOnce() {
    try (SecureDatabase secure = new SecureDatabase()) {
      LockOptions patient = LockOptions.waitAtMost(HOUR);
      String url = secure.jdbcUrl() + "?sslmode=require&user=" + secure.role;
      assertFails(
          DeniedException.class,
          "password authentication failed",
          () -> connect(builder(url + "&password=" + SECRET)).acquire(name, patient));
      assertFails(
          DeniedException.class, "no password", () -> connect(builder(url)).acquire(name, patient));
      // The certificate names only localhost.
      String byNumber = secure.jdbcUrl().replace("localhost", "127.0.0.1");
      assertFails(
          UnavailableException.class,
          "127.0.0.1 could not be verified",
          () ->
              connect(builder(byNumber).engine(byNumber, secure::properties))
                  .acquire(name, patient));
    }
  }

  @Test
  void holderFollowsAChangedPassword() throws Exception {
    try (SecureDatabase secure = new SecureDatabase()) {
      String url = secure.jdbcUrl();
      HoldfastClient rotating =
          connect(builder(url).engine(url, secure::properties).ttl(Renewals.TTL));
      Grant held = rotating.acquire(name, WAIT);
      secure.changePassword();
      secure.endConnections();
      assertTrue(Renewals.awaitNext(held));
      held.close();
      assertTrue(rotating.acquire(name, WAIT).isHeld());
    }
  }

  @Test
  void keepalivesShareAConnectionIfNoOtherIsAllowed() throws Exception {
    try (SecureDatabase secure = new SecureDatabase()) {
      Properties once = secure.properties();
      HoldfastClient fixed =
          connect(builder(secure.jdbcUrl()).engine(secure.jdbcUrl(), () -> once).ttl(Renewals.TTL));
      Grant held = fixed.acquire(name, WAIT);
      secure.changePassword();
      assertTrue(Renewals.awaitNext(held));
      assertEquals(Optional.empty(), fixed.tryAcquire(name));
    }
  }

  private static void assertFails(
      Class<? extends HoldfastException> type, String text, Executable call) {
    HoldfastException error = assertThrows(type, call);
    StringWriter trace = new StringWriter();
    error.printStackTrace(new PrintWriter(trace));
    assertTrue(error.getMessage().contains(text), trace::toString);
    assertFalse(trace.toString().contains(SECRET), trace::toString);
  }
}
