package holdfast.boottest;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.HoldfastClient;
import holdfast.boottest.Node.Database;
import java.sql.ResultSet;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.core.StatementCallback;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** MySQL's functions that describe the previous statement, where a connection has not joined. */
class RowCountsTest {
  private static final String INSERT = "INSERT INTO note (body) VALUES ('a'), ('b'), ('c')";

  // The starter's own query, whether the session is read-only, came between the two.
  @Test
  void foundRowsIsRightInATask() {
    inTask(RowCountsTest::assertFoundRows);
  }

  @Test
  void foundRowsIsRightWithoutAGate() {
    String url = LedgerFixture.url(LedgerFixture.createDatabase());
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner,
        node ->
            node.context
                .getBean(HoldfastClient.class)
                .runOnceFor(node.lock, "monday", grant -> assertFoundRows(node)));
  }

  // The starter's commit comes between the two, and nothing said so.
  @Test
  @ExtendWith(OutputCaptureExtension.class)
  void rowCountNeedsATransactionAndSaysSo(CapturedOutput log) {
    inTask(
        node -> {
          node.transact(() -> assertEquals(3, after(node, INSERT, "ROW_COUNT()")));
          assertThat(log).doesNotContain("ROW_COUNT()");
          assertEquals(0, after(node, "DELETE FROM note", "ROW_COUNT()"));
          assertThat(log).contains("ROW_COUNT() is 0 after a write in autocommit mode");
        });
  }

  private static void assertFoundRows(Node node) {
    node.outside.update(INSERT);
    assertEquals(
        3, after(node, "SELECT SQL_CALC_FOUND_ROWS body FROM note LIMIT 2", "FOUND_ROWS()"));
  }

  private static int after(Node node, String sql, String function) {
    StatementCallback<Integer> both =
        statement -> {
          statement.execute(sql);
          ResultSet row = statement.executeQuery("SELECT " + function);
          row.next();
          return row.getInt(1);
        };
    return node.jdbc.execute(both);
  }

  private static void inTask(Consumer<Node> task) {
    String url = Database.MYSQL.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withBean(ThreadPoolTaskExecutor.class),
        node -> {
          var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
          node.job(() -> CompletableFuture.runAsync(() -> task.accept(node), executor).join());
        });
  }
}
