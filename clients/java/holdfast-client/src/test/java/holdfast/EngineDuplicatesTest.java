package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.ClientFixture.Background;
import holdfast.testsupport.SecureDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Calls that wait for the same key share their requests, and still have their own results. */
class EngineDuplicatesTest extends EngineFixture {
  private static final String KEY = "monday";
  private static final int DUPLICATES = 300;

  private final AtomicInteger repeats = new AtomicInteger();
  private final CompletableFuture<Boolean> succeeds = new CompletableFuture<>();

  // Each duplicate used to make two requests, and the second one at least twice.
  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void duplicatesOfARunningKeyShareOneWatch(boolean success) throws Exception {
    try (SecureDatabase counted = new SecureDatabase()) {
      String url = counted.jdbcUrl();
      HoldfastClient only = connect(builder(url).engine(url, counted::properties));
      startRun(only);
      long start = System.nanoTime();
      List<Background<Boolean>> duplicates = startDuplicates(only, DUPLICATES);
      succeeds.complete(success);
      for (Background<Boolean> duplicate : duplicates) {
        if (success) {
          assertFalse(duplicate.result());
        } else {
          var error = assertInstanceOf(ClosedException.class, duplicate.failure());
          assertEquals("failed", error.run().orElseThrow().outcome());
        }
      }
      long polls = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - start);
      long requests = counted.calls("holdfast_serve($1") - polls;
      assertTrue(requests < 20, requests + " requests");
      assertEquals(0, repeats.get());
      only.close();
    }
  }

  @Test
  void eachDuplicateHasItsOwnWaitAndInterrupt() throws Exception {
    startRun(other);
    Background<Boolean> first = startDuplicates(client, 1).getFirst();
    List<Background<Boolean>> later = startDuplicates(client, 3);
    LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(300));
    var busy = assertThrows(BusyException.class, () -> duplicate(client, brief));
    assertEquals("running", busy.run().orElseThrow().outcome());
    assertFalse(duplicate(client, WAIT.skipRunning()));
    for (Background<Boolean> leaving : List.of(later.getFirst(), first)) {
      leaving.thread.interrupt();
      assertInstanceOf(InterruptedException.class, leaving.failure());
    }
    succeeds.complete(true);
    assertFalse(later.get(1).result());
    assertFalse(later.get(2).result());
    assertEquals(0, repeats.get());
  }

  @Test
  void oneOfTheCallsForANewKeyRunsIt() throws Exception {
    Grant held = other.acquire(name);
    List<Background<Boolean>> calls = startDuplicates(client, 20);
    held.close();
    int runs = 0;
    for (Background<Boolean> call : calls) {
      runs += call.result() ? 1 : 0;
    }
    assertEquals(1, runs);
    assertEquals(1, repeats.get());
  }

  @Test
  void holderOfTheLockJoinsNoCallThatWaitsForIt() throws Exception {
    Background<Boolean> queued =
        client.withLock(
            name,
            WAIT,
            _ -> {
              Background<Boolean> behind = startDuplicates(client, 1).getFirst();
              until("the call to queue", () -> state().waiters() == 1);
              assertThrows(
                  HeldByYouException.class, () -> duplicate(client, LockOptions.waitForever()));
              return behind;
            });
    assertTrue(queued.result());
  }

  @Test
  void closingEndsAllDuplicates() throws Exception {
    startRun(other);
    List<Background<Boolean>> duplicates = startDuplicates(client, 5);
    client.close();
    for (Background<Boolean> duplicate : duplicates) {
      assertInstanceOf(InvalidException.class, duplicate.failure());
    }
    succeeds.complete(true);
  }

  private void startRun(HoldfastClient runner) throws InterruptedException {
    CountDownLatch started = new CountDownLatch(1);
    LockedTask<RuntimeException> work =
        _ -> {
          started.countDown();
          if (!succeeds.join()) {
            throw new IllegalStateException("the work has failed");
          }
        };
    new Background<>(() -> runner.runOnceFor(name, KEY, WAIT, work));
    assertTrue(started.await(TestServer.PATIENCE.toSeconds(), TimeUnit.SECONDS));
  }

  /** Returns when all the calls wait. */
  private List<Background<Boolean>> startDuplicates(HoldfastClient asking, int count) {
    List<Background<Boolean>> calls =
        Stream.generate(() -> new Background<>(() -> duplicate(asking, WAIT)))
            .limit(count)
            .toList();
    for (Background<Boolean> call : calls) {
      until("a call to wait", () -> call.thread.getState() == Thread.State.TIMED_WAITING);
    }
    return calls;
  }

  private boolean duplicate(HoldfastClient asking, LockOptions options)
      throws InterruptedException {
    return asking.runOnceFor(name, KEY, options, _ -> repeats.incrementAndGet());
  }
}
