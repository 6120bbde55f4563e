package holdfast.boottest;

import static holdfast.boottest.ComparisonTest.assertStale;
import static holdfast.boottest.LedgerFixture.insert;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.boottest.Node.Database;
import java.io.StringReader;
import java.io.StringWriter;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.postgresql.PGConnection;
import org.postgresql.copy.CopyManager;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.util.function.ThrowingFunction;

/** Hikari answers {@code unwrap(Connection.class)} with the driver's own connection. */
class UnwrappedConnectionTest {
  // That call neither joined the connection nor checked the token.
  @ParameterizedTest
  @EnumSource
  void unwrappedConnectionIsFenced(Database database) {
    String url = database.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 10),
        UnaryOperator.identity(),
        node -> {
          node.job(() -> write(node, "a"));
          node.job(() -> node.transact(() -> write(node, "b")));
          node.job(
              () -> {
                Node.overrun();
                node.nextRun();
                assertStale(() -> node.transact(() -> write(node, "late in a transaction")));
                assertStale(() -> write(node, "late"));
              });
          node.assertNotes("a", "b");
        });
  }

  @Test
  void taskCanStillChooseItsIsolationLevel() {
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean(ThreadPoolTaskExecutor.class),
        node -> {
          var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
          Runnable work =
              () -> {
                withUnwrapped(node, Connection::getMetaData);
                node.jdbc.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
                node.write("a");
              };
          node.job(() -> CompletableFuture.runAsync(() -> node.transact(work), executor).join());
          node.assertNotes("a");
        });
  }

  // Only a warning was logged, although no token went with the rows.
  @Test
  void copyBehindAPoolerNeedsATransaction() {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(OwnTransactionsTest.behindPooler(url), 2),
        runner -> runner.withPropertyValues("holdfast.fencing.optional=mail-*"),
        node -> {
          node.job(
              () -> {
                LedgerFixture.assertInvalid("inside a transaction", () -> copyIn(node, "unfenced"));
                node.transact(() -> copyIn(node, "a"));
                assertEquals(1, copyOut(node));
              });
          node.job("mail-" + node.lock, () -> copyIn(node, "optional"));
          node.assertNotes("a", "optional");
        });
  }

  static void copyIn(Node node, String note) {
    copy(node, api -> api.copyIn("COPY note FROM STDIN", new StringReader(note + "\n")));
  }

  static long copyOut(Node node) {
    return copy(node, api -> api.copyOut("COPY note TO STDOUT", new StringWriter()));
  }

  private static long copy(Node node, ThrowingFunction<CopyManager, Long> work) {
    return node.jdbc.execute(
        (Connection own) -> work.apply(own.unwrap(PGConnection.class).getCopyAPI()));
  }

  static void write(Node node, String note) {
    withUnwrapped(
        node,
        driver -> {
          try (Statement statement = driver.createStatement()) {
            return statement.executeUpdate(insert(note));
          }
        });
  }

  /** JdbcTemplate is of no use here, because its own proxy answers that call with itself. */
  private static void withUnwrapped(Node node, ConnectionCallback<?> work) {
    DataSource pool = node.context.getBean(DataSource.class);
    Connection pooled = DataSourceUtils.getConnection(pool);
    try {
      work.doInConnection(pooled.unwrap(Connection.class));
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    } finally {
      DataSourceUtils.releaseConnection(pooled, pool);
    }
  }
}
