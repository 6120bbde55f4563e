package holdfast.boottest;

import static holdfast.boottest.ComparisonTest.assertStale;

import holdfast.boottest.Node.Database;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.function.UnaryOperator;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.jdbc.core.ConnectionCallback;

/** A successor can end a job's connection just as a transaction manager sets it up. */
class EndedConnectionsTest {
  /** The calls that prepare a transaction, and that some drivers send to the server. */
  enum SetUp {
    AUTOCOMMIT,
    READ_ONLY,
    READ_ISOLATION,
    SET_ISOLATION;

    void run(Connection connection) throws SQLException {
      switch (this) {
        case AUTOCOMMIT -> connection.setAutoCommit(false);
        case READ_ONLY -> connection.setReadOnly(true);
        case READ_ISOLATION -> connection.getTransactionIsolation();
        case SET_ISOLATION ->
            connection.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
      }
    }
  }

  /** The job got the driver's socket error, which did not say that it had lost its lock. */
  @ParameterizedTest
  @CsvSource({
    "MYSQL, AUTOCOMMIT",
    "POSTGRES, READ_ONLY",
    "POSTGRES, READ_ISOLATION",
    "POSTGRES, SET_ISOLATION"
  })
  void setUpReportsTheTakeover(Database database, SetUp setUp) {
    // By default, PostgreSQL's driver does not send the read-only mode until the next statement.
    String url = database.url() + (setUp == SetUp.READ_ONLY ? "&readOnlyMode=always" : "");
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 10),
        UnaryOperator.identity(),
        node -> node.job(() -> assertStale(() -> node.jdbc.execute(afterTakeover(node, setUp)))));
  }

  private static ConnectionCallback<Boolean> afterTakeover(Node node, SetUp setUp) {
    return connection -> {
      try (Statement statement = connection.createStatement()) {
        statement.executeUpdate(LedgerFixture.insert("joined"));
      }
      node.takeOver();
      setUp.run(connection);
      return true;
    };
  }
}
