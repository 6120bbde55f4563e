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
import holdfast.boottest.Node.Database;
import holdfast.testsupport.TestServer;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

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
                        TestServer.shared()
                            .cli("lock", "revoke", node.lock, "--now", "--token", grant.token());
                        Bank.onAnotherThread(successor);
                        node.stale(() -> node.write("late"));
                      }));
          node.write("b");
          node.assertNotes("a", "b");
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
          Bank.onAnotherThread(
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
              "take it outside; or, to accept late writes, add holdfast.fencing.optional="
                  + node.lock,
              () -> node.transact(() -> writeOnce(node, "a")));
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
          node.transact(() -> List.of("a", "b", "c").forEach(key -> writeOnce(node, key)));
          node.assertNotes("a", "b", "c");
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
