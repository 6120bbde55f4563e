package holdfast.jdbc;

import static holdfast.testsupport.TestServer.PATIENCE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockOptions;
import holdfast.internal.rpc.Json;
import holdfast.testsupport.TestRelay;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;
import org.postgresql.util.PSQLException;
import org.postgresql.util.PSQLState;

/** A failover of the gate's database ended a call that had a long wait. */
class DatabaseWaitingTest extends GateFixture {
  private static final LockOptions PATIENT = LockOptions.waitAtMost(Duration.ofHours(1));

  private interface Login {
    Connection open() throws SQLException;
  }

  /** Lends one special connection, and then ordinary ones. */
  private final class Source extends PGSimpleDataSource {
    private static final long serialVersionUID = 1L;

    private final transient Login first;
    private final AtomicInteger logins = new AtomicInteger();

    Source(Login first) {
      this.first = first;
    }

    @Override
    public Connection getConnection() throws SQLException {
      return logins.incrementAndGet() == 1 ? first.open() : connect(database.jdbcUrl());
    }
  }

  @Test
  void theErrorsOfPostgresThatAllClientsShare() throws Exception {
    for (Json c : cases("postgresql")) {
      var error = new SQLException("FATAL: " + c.text("message"), c.text("sqlstate"));
      assertEquals(passes(c), isRetried(PostgresGate::new, error), c.text("message"));
    }
  }

  @Test
  void theErrorsOfMySqlThatAllClientsShare() throws Exception {
    for (Json c : cases("mysql")) {
      if (!c.text("from").equals("driver")) {
        var error =
            new SQLException(c.text("message"), c.text("sqlstate"), (int) c.number("number"));
        assertEquals(passes(c), isRetried(MySqlGate::new, error), c.text("message"));
      }
    }
  }

  /** Both errors are invalid, so the first ended the election too. */
  @Test
  void anElectionOutlastsAReadOnlyMySqlButNoMistake() {
    AtomicInteger logins = new AtomicInteger();
    DataSource source =
        new PGSimpleDataSource() {
          @Override
          public Connection getConnection() throws SQLException {
            throw logins.incrementAndGet() == 1
                ? new SQLException("ZHF30: the server is read-only", "ZHF30", 1644)
                : new SQLException("no such table", "42S02", 1146);
          }
        };
    LockOptions options = LockOptions.defaults().arm(new MySqlGate(source).withPoolWait(PATIENCE));
    var error =
        assertThrows(InvalidException.class, () -> client.campaign(lock, options, grant -> {}));
    assertTrue(String.valueOf(error.getMessage()).contains("no such table"), error.toString());
  }

  @Test
  void aWrongCertificateIsNoOutage() throws Exception {
    var error = new PSQLException("SSL error: no trusted path", PSQLState.CONNECTION_FAILURE);
    assertFalse(isRetried(PostgresGate::new, error));
  }

  @Test
  void aReadOnlySessionIsWaitedOut() throws Exception {
    String url = database.jdbcUrl() + "&options=-c%20default_transaction_read_only=on";
    assertArmsAtTheSecondLogin(new Source(() -> connect(url)));
  }

  /** Without autocommit, the first statement had no limit. */
  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  @Tag("full")
  void aPooledConnectionThatHasGoneSilentIsReplaced(boolean autoCommit) throws Exception {
    try (TestRelay relay = new TestRelay(database.address());
        Connection idle = connect(database.jdbcUrlThrough(relay))) {
      idle.setAutoCommit(autoCommit);
      relay.silence();
      assertArmsAtTheSecondLogin(new Source(() -> idle));
      assertTrue(idle.isClosed());
    }
  }

  private void assertArmsAtTheSecondLogin(Source source) throws InterruptedException {
    client.acquire(lock, PATIENT.arm(new PostgresGate(source).withPoolWait(PATIENCE))).close();
    assertEquals(2, source.logins.get());
  }

  /** The second attempt ends the call with an error that no wait outlasts. */
  private boolean isRetried(Function<DataSource, JdbcGate> newGate, SQLException error) {
    AtomicInteger logins = new AtomicInteger();
    DataSource source =
        new PGSimpleDataSource() {
          @Override
          public Connection getConnection() throws SQLException {
            throw logins.incrementAndGet() == 1 ? error : new SQLException("the end");
          }
        };
    LockOptions options = PATIENT.arm(newGate.apply(source).withPoolWait(PATIENCE));
    assertThrows(HoldfastException.class, () -> client.acquire(lock, options));
    return logins.get() == 2;
  }

  private static Connection connect(String url) throws SQLException {
    return DriverManager.getConnection(url);
  }

  private static boolean passes(Json c) {
    return !c.text("verdict").equals("permanent");
  }

  private static List<Json> cases(String product) throws IOException {
    Path file = Path.of("../../conformance/testdata/gate-errors.json");
    List<Json> cases = Json.parse(Files.readAllBytes(file)).objects(product);
    assertFalse(cases.isEmpty());
    return cases;
  }
}
