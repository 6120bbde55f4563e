package holdfast.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.DeniedException;
import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.LockOptions;
import holdfast.UnavailableException;
import holdfast.testsupport.Releases;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;

class ArmTest extends GateFixture {
  @Test
  void poolWithoutAutocommitKeepsTheSettingsOfItsOpenTransaction() throws Exception {
    pool.setAutoCommit(false);
    pool.setConnectionInitSql("SET application_name = 'from the pool'");
    try (Grant grant = acquire()) {
      gate.transaction(
          grant, c -> execute(c, "UPDATE invoice SET note = current_setting('application_name')"));
    }
    assertEquals("from the pool", database.note());
  }

  @Test
  void nameWhoseMarkIsStoredInAMisreadFormIsRefused() throws Exception {
    try (TestDatabase latin = TestDatabase.create("TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'");
        Connection connection = DriverManager.getConnection(latin.jdbcUrl())) {
      latin.install();
      // Clients know an earlier release's gate by this function.
      latin.execute(
          "CREATE FUNCTION holdfast.holdfast_guard_unpinned() RETURNS int LANGUAGE sql"
              + " AS 'SELECT 1'");
      latin.execute(
          "INSERT INTO holdfast.holdfast_gate_mark VALUES ('bÃ¼ro', '', 0, 1, '', now(), '')");
      LockOptions options = LockOptions.waitForever().arm(new PostgresGate(lend(connection)));

      var error = assertThrows(InvalidException.class, () -> client.acquire("büro", options));

      assertMentions("another form", error);
      client.acquire("März", options).close();
    }
  }

  @Test
  void lentConnectionGoesBackUnchanged() throws Exception {
    try (Connection connection = DriverManager.getConnection(database.jdbcUrl())) {
      PostgresGate lending = new PostgresGate(lend(connection));
      try (Grant grant = acquire(lending)) {
        lending.transaction(grant, c -> execute(c, GUARDED_WRITE));
      }
      assertTrue(connection.getAutoCommit());
      assertEquals(0, connection.getNetworkTimeout());
    }
  }

  @Test
  void openTransactionOfALentConnectionIsLeftAlone() throws Exception {
    try (Connection connection = DriverManager.getConnection(database.jdbcUrl())) {
      connection.setAutoCommit(false);
      audit(connection, "outer");

      var error =
          assertThrows(InvalidException.class, () -> acquire(new PostgresGate(lend(connection))));

      assertMentions("outside the transaction", error);
      assertEquals(List.of(), database.takeAudit());
      connection.commit();
      assertEquals(List.of("outer"), database.takeAudit());
    }
  }

  @Test
  void lockInsideAFencedBlockIsRefusedInsteadOfWaiting() throws Exception {
    try (Grant grant = acquire()) {
      var error =
          assertThrows(InvalidException.class, () -> gate.transaction(grant, c -> acquire()));
      assertMentions("inside a transaction", error);
    }
    acquire().close();
  }

  @Test
  void olderCommitThatDoesNotEndBlocksArming() throws Exception {
    try (Connection old = DriverManager.getConnection(database.jdbcUrl())) {
      try (Grant grant = acquire()) {
        old.setAutoCommit(false);
        execute(old, "SELECT holdfast.holdfast_carry('" + grant.token() + "', '5 minutes')");
        execute(old, "SET CONSTRAINTS ALL IMMEDIATE"); // runs the check of the commit
      }
      assertRefused("undrained", this::acquire);
    }
    acquire().close();
  }

  @Test
  void schemaNameStaysText() throws Exception {
    String schema = "Gate \"?\" {key}; --";
    var missing =
        assertThrows(
            InvalidException.class,
            () -> acquire(new PostgresGate(pool, schema).withPoolWait(TestServer.PATIENCE)));
    assertMentions("holdfast gate sql install", missing);

    assertThrows(InvalidException.class, () -> PostgresGate.installSql(schema));

    PostgresGate other = new PostgresGate(pool, "other_gate").withPoolWait(TestServer.PATIENCE);
    assertThrows(InvalidException.class, () -> acquire(other));
    database.execute(PostgresGate.installSql("other_gate"));
    try (Grant grant = acquire(other)) {
      other.transaction(grant, c -> audit(c, "written"));
    }
    assertEquals(List.of("written"), database.execute("TABLE audit"));
  }

  @Test
  void missingPrivilegeIsDenied() {
    pool.setConnectionInitSql("SET ROLE pg_monitor");
    assertMentions("permission denied", assertThrows(DeniedException.class, this::acquire));
  }

  @Test
  void closedPoolIsUnavailableAndTheLockIsReleased() throws Exception {
    pool.close();
    assertMentions("closed", assertThrows(UnavailableException.class, this::acquire));
    assertTrue(client.tryAcquire(lock).isPresent());
  }

  @Test
  void interruptWhileWaitingForAConnectionIsReported() throws Exception {
    try (Grant grant = client.acquire(lock);
        Connection onlyConnection = pool.getConnection()) {
      Thread.currentThread().interrupt();
      assertThrows(InterruptedException.class, () -> gate.arm(grant));
      assertFalse(Thread.interrupted());
    }
  }

  @Test
  void fullPoolIsNamedAndLeavesNoInterrupt() throws Exception {
    pool.setConnectionTimeout(Duration.ofHours(1).toMillis());
    try (Connection onlyConnection = pool.getConnection()) {
      LockOptions options = LockOptions.noWait().arm(new PostgresGate(pool));
      var error = assertThrows(UnavailableException.class, () -> client.acquire(lock, options));
      assertMentions("return their connections before they wait", error);
      assertFalse(Thread.interrupted());
    }
    acquire().close();
  }

  @Test
  void gateFromBeforeTheFenceIsRefusedUntilAnInstall() throws Exception {
    try (Grant armed = acquire()) {
      database.execute("DROP SCHEMA holdfast CASCADE; CREATE TABLE guarded (id int)");
      database.execute(Releases.fixture("377cdad", "installer.sql"));
      for (PostgresGate each : List.of(gate, new PostgresGate(pool))) {
        var ofArming = assertThrows(InvalidException.class, () -> each.arm(armed));
        assertMentions("outdated: run holdfast gate sql install", ofArming);
        var ofBlock =
            assertThrows(
                InvalidException.class, () -> each.transaction(armed, c -> audit(c, "old")));
        assertMentions("outdated: run holdfast gate sql install", ofBlock);
      }
    }
    database.execute(PostgresGate.installSql());
    try (Grant grant = acquire()) {
      gate.transaction(grant, c -> audit(c, "new"));
    }
    assertEquals(List.of("new"), database.execute("TABLE audit"));
  }

  // Its commit raised the mark, so an unarmed holder could overwrite a late write.
  @Test
  void lockTemplateNeedsACurrentGateAndArming() throws Exception {
    database.execute("CREATE TABLE wallet (id text PRIMARY KEY)");
    database.execute("CREATE TABLE guarded (id int)");
    String prefix = TestServer.uniqueName();
    String wallet = prefix + "/7";
    String installer = Releases.fixture("974a51a5", "installer.sql");
    database.execute(installer.replace("\"holdfast\"", "\"older\""));
    database.execute("SELECT older.holdfast_guard_rows('wallet', NULL, '" + prefix + "/%s', 'id')");
    PostgresGate older = new PostgresGate(pool, "older").withPoolWait(TestServer.PATIENCE);
    acquire(older).close();
    try (Grant grant = client.acquire(wallet)) {
      assertMentions("outdated", assertThrows(InvalidException.class, () -> older.arm(grant)));
      assertThrows(InvalidException.class, () -> older.transaction(grant, c -> audit(c, "old")));

      database.execute(PostgresGate.installSql("older"));
      assertRefused("unarmed", () -> older.transaction(grant, c -> audit(c, "unarmed")));
      String announced = "SELECT token FROM older.holdfast_gate_intent WHERE lock LIKE '%/7'";
      assertEquals(List.of(grant.token()), database.execute(announced));
      older.arm(grant);
      older.transaction(grant, c -> audit(c, "armed"));
    }
    assertEquals(List.of("armed"), database.execute("TABLE audit"));
  }

  @Test
  void badArgumentsFailAtOnce() {
    assertThrows(NullPointerException.class, () -> new PostgresGate(null));
    assertThrows(InvalidException.class, () -> new PostgresGate(pool, ""));
    assertThrows(InvalidException.class, () -> new PostgresGate(pool, "a\0b"));
    assertThrows(InvalidException.class, () -> gate.withIdleLimit(Duration.ZERO));
  }

  /** Returns a source of this one connection, as frameworks have for the current transaction. */
  @SuppressWarnings("ReferenceEquality")
  private static DataSource lend(Connection connection) {
    Connection unclosable =
        proxy(
            Connection.class,
            (proxy, method, arguments) ->
                method.getName().equals("close") ? null : method.invoke(connection, arguments));
    return proxy(
        DataSource.class,
        (proxy, method, arguments) ->
            switch (method.getName()) {
              case "getConnection" -> unclosable;
              case "equals" -> proxy == arguments[0];
              default -> throw new SQLException(method.getName());
            });
  }

  private static <T> T proxy(Class<T> type, InvocationHandler handler) {
    return type.cast(
        Proxy.newProxyInstance(ArmTest.class.getClassLoader(), new Class<?>[] {type}, handler));
  }
}
