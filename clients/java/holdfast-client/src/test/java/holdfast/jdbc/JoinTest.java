package holdfast.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.postgresql.ds.PGSimpleDataSource;

class JoinTest extends GateFixture {
  /** The pool is that of the Java page. */
  @Test
  void successorEndsTheConnectionsOfAPoolAndRefusesNewOnes() throws Exception {
    Grant grant = acquire();
    try (var jobPool = new HikariDataSource()) {
      @SuppressWarnings("serial")
      var source =
          new PGSimpleDataSource() {
            @Override
            public Connection getConnection(String user, String password) throws SQLException {
              Connection connection = super.getConnection(user, password);
              gate.join(connection, grant);
              return connection;
            }
          };
      source.setUrl(database.jdbcUrl());
      jobPool.setDataSource(source);
      jobPool.setMaximumPoolSize(2);
      try (Connection idle = jobPool.getConnection();
          Connection open = jobPool.getConnection()) {
        audit(idle, "committed");
        open.setAutoCommit(false);
        audit(open, "open");
        database.takeOver(lock, grant.token());
        assertThrows(SQLException.class, open::commit);
        assertThrows(SQLException.class, () -> audit(idle, "late"));
      }
      assertRefused("stale", source::getConnection);
    }
    assertEquals(List.of("committed"), database.takeAudit());
  }

  @Test
  void connectionThatHasLeftSurvivesTheSuccessor() throws Exception {
    Grant grant = acquire();
    try (Connection connection = pool.getConnection()) {
      gate.join(connection, grant);
      grant.close();
      gate.leave(connection, grant);
      var other = new PGSimpleDataSource();
      other.setUrl(database.jdbcUrl());
      acquire(new PostgresGate(other).withPoolWait(TestServer.PATIENCE)).close();
      audit(connection, "other work");
    }
    assertEquals(List.of("other work"), database.takeAudit());
  }

  @Test
  void failureClosesTheConnectionAlsoForItsPool() throws Exception {
    try (Grant grant = acquire()) {
      assertDiscards("has not joined", connection -> gate.leave(connection, grant));
      assertDiscards("gate sql install", c -> new PostgresGate(pool, "public").join(c, grant));
      assertDiscards(
          "autocommit",
          connection -> {
            gate.join(connection, grant);
            connection.setAutoCommit(false);
            gate.leave(connection, grant);
          });
      gate.transaction(grant, connection -> audit(connection, "on a new connection"));
    }
  }

  private void assertDiscards(String message, SqlTask<RuntimeException> task) throws SQLException {
    try (Connection connection = pool.getConnection()) {
      Connection physical = connection.unwrap(Connection.class);
      assertMentions(message, assertThrows(InvalidException.class, () -> task.run(connection)));
      assertTrue(physical.isClosed());
    }
  }

  @Test
  void poolerIsRefusedUnlessItIsTrusted() throws Exception {
    String url = database.jdbcUrl().replaceFirst("//[^/]+", "//" + TestServer.resource("POOLER"));
    Grant grant = acquire();
    try (Connection refused = DriverManager.getConnection(url);
        Connection trusted = DriverManager.getConnection(url)) {
      assertMentions(
          "joinThroughProxy",
          assertThrows(InvalidException.class, () -> gate.join(refused, grant)));
      gate.joinThroughProxy(trusted, grant);
      database.takeOver(lock, grant.token());
      assertThrows(SQLException.class, () -> audit(trusted, "late"));
    }
  }
}
