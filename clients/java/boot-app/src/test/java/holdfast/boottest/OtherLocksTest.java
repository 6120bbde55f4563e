package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastClient;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.LockSet;
import holdfast.LockedTask;
import holdfast.boottest.Node.Database;
import holdfast.testing.TestService;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestLocks;
import holdfast.testsupport.TestServer;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Locks from the client, whose writes were unfenced in silence. */
class OtherLocksTest {
  @Test
  void runForAKeyIsFencedWithoutNamingAGate() {
    onNode(
        node -> {
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          Runnable successor =
              () -> assertDoesNotThrow(() -> client.runOnceFor(node.lock, "tuesday", grant -> {}));
          assertThrows(
              LockLostException.class,
              () ->
                  client.runOnceFor(
                      node.lock,
                      "monday",
                      grant -> {
                        node.write("a");
                        TestLocks.cli(
                            "lock", "revoke", node.lock, "--now", "--token", grant.token());
                        Threads.onAnotherThread(successor);
                        node.stale(() -> node.write("late"));
                      }));
          node.write("b");
          node.assertNotes("a", "b");
        });
  }

  // The engine keeps no trace of this successor, which must not pass for proof that there was none.
  @Test
  void threadOfAReplacedBlockIsRefusedAfterAShortSuccessor() {
    onNode(
        node -> {
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          LockedTask<RuntimeException> block =
              grant -> {
                node.write("a");
                TestLocks.cli("lock", "revoke", node.lock, "--now", "--token", grant.token());
                node.holdBriefly();
                node.stale(() -> node.write("late"));
                node.stale(() -> Threads.onAnotherThread(() -> node.write("late")));
              };
          assertThrows(
              LockLostException.class, () -> client.runWithLock(node.lock, armed(node), block));
          node.assertNotes("a");
        });
  }

  @Test
  void threadOfABlockThatHasReleasedEarlyStillWrites() {
    onNode(
        node -> {
          LockedTask<RuntimeException> block =
              grant -> {
                grant.release();
                Threads.onAnotherThread(() -> node.write("a"));
              };
          node.context.getBean(HoldfastClient.class).runWithLock(node.lock, armed(node), block);
          node.assertNotes("a");
        });
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void acquireFencesItsThreadUntilTheRelease(boolean set) {
    onNode(
        node -> {
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          Held held =
              set
                  ? client.acquireAll(List.of(node.lock + "/other", node.lock), armed(node))
                  : client.acquire(node.lock, armed(node));
          if (held instanceof Grant grant) {
            grant.makeCurrent().close();
          }
          node.write("a");
          node.takeOver();
          node.stale(() -> node.write("late"));
          held.release();
          node.write("b");
          node.assertNotes("a", "b");
        });
  }

  @Test
  void grantThatIsHandedOverFencesOnlyItsNewThread() {
    onNode(
        node -> {
          Grant grant = node.context.getBean(HoldfastClient.class).acquire(node.lock, armed(node));
          Threads.onAnotherThread(
              () -> {
                try (Grant.Scope scope = grant.makeCurrent()) {
                  node.write("a");
                  node.takeOver();
                  node.stale(() -> node.write("late"));
                }
              });
          node.write("unrelated");
          grant.release();
          node.assertNotes("a", "unrelated");
        });
  }

  // The second run ended the caller's session. All rolled back, and the first key stayed done.
  @Test
  void runForAKeyInsideATransactionIsRefusedBeforeItsKeyIsUsed() {
    onNode(
        node -> {
          LedgerFixture.assertInvalid(
              "releaseBeforeCommit", () -> node.transact(() -> writeOnce(node, "a")));
          writeOnce(node, "a");
          node.assertNotes("a");
        });
  }

  // A setting that accepts late writes also let the lock end before the commit, and lose updates.
  @ParameterizedTest
  @ValueSource(strings = {"optional=*", "mode=auto", "mode=off"})
  void runForAKeyInsideATransactionIsRefusedWhateverIsFenced(String setting) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withPropertyValues("holdfast.fencing." + setting),
        node -> {
          LedgerFixture.assertInvalid(
              "releaseBeforeCommit", () -> node.transact(() -> writeOnce(node, "a")));
          writeOnce(node, "a");
          node.assertNotes("a");
        });
  }

  @Test
  void optionalRunsLeaveTheirCallersTransactionAlone() {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withPropertyValues("holdfast.fencing.optional=*"),
        node -> {
          LockOptions optOut = LockOptions.defaults().releaseBeforeCommit();
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          Consumer<String> run =
              key ->
                  assertDoesNotThrow(
                      () -> client.runOnceFor(node.lock, key, optOut, _ -> node.write(key)));
          node.transact(() -> List.of("a", "b", "c").forEach(run));
          node.assertNotes("a", "b", "c");
        });
  }

  // The run failed with its key used, because it waited for a second connection to arm the gate.
  @Test
  void optionalRunInAReadOnlyTransactionNeedsNoOtherConnection() {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 1),
        runner -> runner.withPropertyValues("holdfast.fencing.optional=*"),
        node -> {
          var reads = new AtomicInteger();
          Runnable read = () -> reads.addAndGet(1 + node.count());
          var manager = new JdbcTransactionManager(node.jdbc.getDataSource());
          var readOnly = new TransactionTemplate(manager);
          readOnly.setReadOnly(true);
          readOnly.executeWithoutResult(
              _ -> {
                read.run();
                runOnce(node, "report", read);
              });
          assertEquals(2, reads.get());
        });
  }

  // The gate that is added to each run for a key overruled the one that the caller had named.
  @Test
  void optionalRunThatNamesTheGateIsFencedInAReadOnlyTransaction() {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withPropertyValues("holdfast.fencing.optional=*"),
        node -> {
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          var manager = new JdbcTransactionManager(node.jdbc.getDataSource());
          var readOnly = new TransactionTemplate(manager);
          readOnly.setReadOnly(true);
          var apart = new TransactionTemplate(manager);
          apart.setPropagationBehavior(TransactionTemplate.PROPAGATION_REQUIRES_NEW);
          Runnable work =
              () -> {
                apart.executeWithoutResult(_ -> node.write("a"));
                node.takeOver();
                node.stale(() -> apart.executeWithoutResult(_ -> node.write("late")));
              };
          readOnly.executeWithoutResult(
              _ ->
                  assertThrows(
                      LockLostException.class,
                      () -> client.runOnceFor(node.lock, "report", armed(node), _ -> work.run())));
          node.assertNotes("a");
        });
  }

  @Test
  void listenerOfAFinishedTransactionMayStartARun() {
    onNode(
        node -> {
          var runs = new AtomicInteger();
          var listener =
              new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                  runOnce(node, "mail", runs::incrementAndGet);
                }
              };
          node.transact(() -> TransactionSynchronizationManager.registerSynchronization(listener));
          assertEquals(1, runs.get());
        });
  }

  // A lock that fences by default counted as the task's own, and displaced the job's.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void taskOfAReplacedJobStaysFencedUnderAnotherLock(boolean keyed) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withBean(ThreadPoolTaskExecutor.class),
        node -> {
          Executor pool = node.context.getBean(ThreadPoolTaskExecutor.class);
          ExecutorFencingTest.assertFenced(
              node,
              task -> CompletableFuture.runAsync(() -> runLocked(node, keyed, task), pool).join());
        });
  }

  // Any lock on the thread switched off the search for the job that had started it.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void threadOfAReplacedJobIsRefusedUnderAnotherLock(boolean keyed) {
    onNode(
        node -> {
          node.job(
              () -> {
                Threads.onAnotherThread(() -> runLocked(node, keyed, () -> node.write("healthy")));
                Node.overrun();
                node.nextRun();
                Runnable late = () -> node.stale(() -> node.write("late"));
                Threads.onAnotherThread(() -> runLocked(node, keyed, late));
              });
          node.assertNotes("healthy");
        });
  }

  private static void runLocked(Node node, boolean keyed, Runnable task) {
    HoldfastClient client = node.context.getBean(HoldfastClient.class);
    String item = node.lock + "/item";
    var options = LockOptions.waitForever().arm(node.context.getBean(Gate.class));
    assertDoesNotThrow(
        () -> {
          if (keyed) {
            client.runOnceFor(item, TestServer.uniqueName(), grant -> task.run());
          } else {
            try (Grant grant = client.acquire(item, options)) {
              task.run();
            }
          }
        });
  }

  // The set's tokens were carried once, in order, and a row's guard sees only the last one.
  @Test
  void currentGrantOfASetWritesItsRowBehindAPooler() {
    try (TestDatabase database = TestDatabase.create()) {
      database.execute("CREATE TABLE note (body text); INSERT INTO invoice VALUES (9, false, '')");
      database.install("--table", "invoice", "--lock-template", "transfer/{id}");
      String url = OwnTransactionsTest.behindPooler(database.jdbcUrl());
      Node.run(
          true,
          url,
          () -> Node.hikari(url, 4),
          runner -> runner,
          node -> {
            HoldfastClient client = node.context.getBean(HoldfastClient.class);
            try (LockSet set =
                client.acquireAll(List.of("transfer/7", "transfer/9"), armed(node))) {
              Runnable transfer =
                  () -> {
                    for (int id : List.of(7, 9, 7)) {
                      try (Grant.Scope scope = set.get("transfer/" + id).makeCurrent()) {
                        node.jdbc.update("UPDATE invoice SET note = note || 'x' WHERE id = ?", id);
                      }
                    }
                  };
              transfer.run();
              node.transact(transfer);
            }
          });
      assertEquals(List.of("xxxx", "xx"), database.execute("SELECT note FROM invoice ORDER BY id"));
    }
  }

  // Every run for a key armed the gate, which then served only the test's random domain.
  @Test
  void runOfATestsOwnClientLeavesTheGateUnarmed() {
    String url = Database.POSTGRES.create();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withBean(HoldfastClient.class, () -> new TestService().client()),
        node -> {
          writeOnce(node, "a");
          node.assertNotes("a");
          assertEquals(List.of(), node.outside.queryForList("TABLE holdfast.holdfast_gate_mark"));
        });
  }

  private static void writeOnce(Node node, String key) {
    runOnce(node, key, () -> node.write(key));
  }

  private static void runOnce(Node node, String key, Runnable work) {
    try {
      node.context.getBean(HoldfastClient.class).runOnceFor(node.lock, key, grant -> work.run());
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private static LockOptions armed(Node node) {
    return LockOptions.noWait().arm(node.context.getBean(Gate.class));
  }

  static void onNode(ThrowingConsumer<Node> scenario) {
    String url = Database.POSTGRES.url();
    Node.run(true, url, () -> Node.hikari(url, 4), runner -> runner, scenario);
  }
}
