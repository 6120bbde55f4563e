package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/**
 * A MySQL procedure in a job's task lost autocommit in silence, and no setting gave it back. The
 * application's user cannot read these procedures, so the starter does not see their rollback.
 */
@ExtendWith(OutputCaptureExtension.class)
class TaskProceduresTest {
  private static final String WARNING = "runs in one transaction";
  private static final String DEFAULTS = "holdfast.fencing.mode=auto";
  private static final String OWNER = Database.MYSQL.create();
  private static final String APPLICATION = RightsTest.createUser(Database.MYSQL, OWNER, "");

  static {
    String a = LedgerFixture.insert("a");
    Node.direct(OWNER)
        .batchUpdate(
            "CREATE PROCEDURE fill() BEGIN DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK; "
                + String.join("; ", a, LedgerFixture.insert("b"), a)
                + "; END",
            "CREATE PROCEDURE idle() DO 0",
            "CREATE PROCEDURE isolate() SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
  }

  @Test
  void warnsOnceForEachProcedure(CapturedOutput log) {
    onBoth(
        DEFAULTS,
        node -> {
          node.job(() -> inTask(node, "CALL fill()"));
          assertEquals(node.holdfast ? 0 : 2, node.count());
          for (String call : List.of("call idle()", "/* CALL other */ CALL `IDLE`", "DO 0")) {
            node.job(() -> inTask(node, call));
          }
        });
    List<String> warnings = log.getOut().lines().filter(line -> line.contains(WARNING)).toList();
    assertEquals(2, warnings.size(), log.getAll());
    assertTrue(warnings.get(0).matches(".*fill.*job's thread.*holdfast.legacy=procedures.*"));
    assertTrue(warnings.get(1).contains("idle"));
  }

  @Test
  void callOnTheJobsThreadKeepsAutocommit(CapturedOutput log) {
    onBoth(
        DEFAULTS,
        node -> {
          node.job(() -> node.jdbc.execute("CALL fill()"));
          node.assertNotes("a", "b");
        });
    assertEquals(-1, log.getAll().indexOf(WARNING));
  }

  @Test
  void legacySettingKeepsAutocommit(CapturedOutput log) {
    onBoth(
        "holdfast.legacy=procedures",
        node -> {
          node.job(() -> inTask(node, "CALL fill()"));
          node.assertNotes("a", "b");
          node.job(() -> inTask(node, "CALL isolate()"));
          node.job(
              () -> {
                node.takeOver();
                node.stale(() -> inTask(node, "CALL idle()")); // it had not begun
              });
        });
    assertEquals(-1, log.getAll().indexOf(WARNING));
  }

  private static void onBoth(String setting, ThrowingConsumer<Node> scenario) {
    Node.onBoth(
        OWNER,
        () -> Node.hikari(APPLICATION, 2),
        runner -> runner.withBean(ThreadPoolTaskExecutor.class).withPropertyValues(setting),
        scenario);
  }

  private static void inTask(Node node, String sql) {
    Executor executor = node.context.getBean(ThreadPoolTaskExecutor.class);
    CompletableFuture.runAsync(() -> node.jdbc.execute(sql), executor).join();
  }
}
