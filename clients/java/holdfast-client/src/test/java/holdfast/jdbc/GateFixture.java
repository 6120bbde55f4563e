package holdfast.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.RefusedException;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** A guarded database for each test, with a pool of one connection. */
@Execution(ExecutionMode.CONCURRENT)
abstract class GateFixture {
  static final String GUARDED_WRITE = "UPDATE invoice SET note = note || 'x'";

  final String lock = TestServer.uniqueName() + " it's 100% ?";
  final TestDatabase database = TestDatabase.guardedBy(lock);
  final HikariDataSource pool = new HikariDataSource();
  final PostgresGate gate = new PostgresGate(pool).withPoolWait(TestServer.PATIENCE);

  // No renewal is due, so the client does not learn that it has been superseded.
  final HoldfastClient client =
      HoldfastClient.builder()
          .environment(TestServer.shared().environment())
          .ttl(Duration.ofHours(1))
          .closeTimeout(Duration.ZERO)
          .build();

  GateFixture() {
    pool.setJdbcUrl(database.jdbcUrl());
    pool.setMaximumPoolSize(1);
  }

  @AfterEach
  void closeWithoutLeaks() {
    try (database;
        pool;
        client) {
      if (pool.isRunning()) {
        assertEquals(0, pool.getHikariPoolMXBean().getActiveConnections());
      }
    }
  }

  Grant acquire() throws InterruptedException {
    return acquire(gate);
  }

  Grant acquire(PostgresGate toArm) throws InterruptedException {
    return client.acquire(lock, LockOptions.waitForever().arm(toArm));
  }

  static void execute(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  static void audit(Connection connection, String entry) throws SQLException {
    execute(connection, "INSERT INTO audit VALUES ('" + entry + "')");
  }

  static RefusedException assertRefused(String kind, Executable work) {
    RefusedException refusal = assertThrows(RefusedException.class, work);
    assertEquals(kind, refusal.kind(), refusal::toString);
    return refusal;
  }

  static void assertMentions(String text, Throwable error) {
    assertTrue(error.getMessage().contains(text), error::toString);
  }
}
