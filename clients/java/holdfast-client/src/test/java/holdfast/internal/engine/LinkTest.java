package holdfast.internal.engine;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import holdfast.internal.Clock;
import holdfast.internal.PostgresDriver;
import holdfast.internal.Workers;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.sql.Statement;
import java.util.Properties;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LinkTest {
  private static final long TIMEOUT = Clock.nanos(TestServer.PATIENCE);

  // The engine's functions must see what was committed while they waited for a row.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void callsReadCommittedWhateverTheDefault(boolean pooled) throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      String name = own.execute("SELECT current_database()").getFirst();
      own.execute("ALTER DATABASE " + name + " SET default_transaction_isolation = serializable");
      Workers workers = new Workers();
      Login login = new Login(pooled ? own.pooledJdbcUrl() : own.jdbcUrl(), Properties::new);
      Link link = new Link(login, new Failures("db"), workers, TIMEOUT);
      try {
        String query =
            """
            SELECT json_build_object('answers', json_build_array(
              json_build_object('isolation', current_setting('transaction_isolation'))))""";
        assertEquals("read committed", link.ask(query, TIMEOUT).text("isolation"));
      } finally {
        link.close();
        workers.close(TIMEOUT);
      }
    }
  }

  @Test
  void onlyAnIdleConnectionIsClosedAndTheNextCallLogsInAgain() throws Exception {
    TestDatabase database = TestDatabase.shared();
    Workers workers = new Workers();
    Login login = new Login(database.jdbcUrl(), Properties::new);
    Link link = new Link(login, new Failures("db"), workers, 100 * Clock.MILLISECOND);
    try {
      String first =
          link.use(
              TIMEOUT,
              connection -> {
                try (Statement statement = connection.createStatement()) {
                  statement.execute("SELECT pg_sleep(0.5)");
                }
                return PostgresDriver.loginProcess(connection);
              });
      String backend = "SELECT pid FROM pg_stat_activity WHERE pid = " + first;
      until("the connection to close", () -> database.execute(backend).isEmpty());
      assertFalse(link.isConnected());
      assertNotEquals(first, link.use(TIMEOUT, PostgresDriver::loginProcess));
    } finally {
      link.close();
      workers.close(TIMEOUT);
    }
  }
}
