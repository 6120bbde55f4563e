package holdfast;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Closing ended the session after the grace, so a successor started beside the running work. */
class CloseTest extends ClientFixture {
  private static final Duration GRACE = Duration.ofMillis(50);

  private final CompletableFuture<Held> started = new CompletableFuture<>();
  private final CompletableFuture<Boolean> mayReturn = new CompletableFuture<>();

  enum Form {
    CALLBACK,
    GRANT,
    TRY,
    KEY,
    SET,
    ELECTION,
    VIEW
  }

  @AfterEach
  void endWork() {
    mayReturn.complete(true);
  }

  @ParameterizedTest
  @EnumSource
  void workThatIgnoresTheCloseKeepsItsLockUntilItReturns(Form form) throws Exception {
    HoldfastClient closing = connect(builder().closeTimeout(GRACE));
    Held held = start(closing, form);

    closing.close();

    assertEquals(LossReason.CLOSED, assertThrows(LockLostException.class, held::check).reason());
    assertTrue(other.tryAcquire(name).isEmpty());
    mayReturn.complete(true);
    awaitFree(name);
  }

  @Test
  @Tag("full")
  void theLeaseIsRenewedAfterTheClose() throws Exception {
    Duration ttl = Duration.ofSeconds(12);
    HoldfastClient closing = connect(builder().ttl(ttl).closeTimeout(GRACE));
    start(closing, Form.CALLBACK);
    closing.close();
    assertTrue(other.tryAcquire(name, LockOptions.waitAtMost(ttl.plusSeconds(4))).isEmpty());
  }

  /** A lock with a longer TTL has a session of its own, and each session waits for its own work. */
  @Test
  void workKeepsItsLockAfterThatOfAnotherSessionHasReturned() throws Exception {
    HoldfastClient closing = connect(builder().closeTimeout(GRACE));
    String early = name + "/early";
    CompletableFuture<Grant> entered = new CompletableFuture<>();
    CompletableFuture<Boolean> mayLeave = new CompletableFuture<>();
    new Background<>(
        () ->
            closing.withLock(
                early,
                DEFAULTS.minTtl(HOUR.multipliedBy(2)),
                grant -> entered.complete(grant) && mayLeave.join()));
    entered.get(TestServer.PATIENCE.toSeconds(), SECONDS);
    start(closing, Form.CALLBACK);
    closing.close();

    mayLeave.complete(true);

    awaitFree(early);
    assertTrue(other.tryAcquire(name, LockOptions.waitAtMost(Duration.ofSeconds(1))).isEmpty());
    mayReturn.complete(true);
    awaitFree(name);
  }

  @Test
  void aGrantThatIsCollectedIsFreedBesideRunningWork() throws Exception {
    HoldfastClient closing = connect(builder().closeTimeout(GRACE));
    List<Grant> grants = new ArrayList<>();
    grants.add(closing.acquire(name + "/handle"));
    grants.add(closing.acquire(name + "/delayed", DEFAULTS.lockDelay(HOUR)));
    start(closing, Form.CALLBACK);
    closing.close();
    assertTrue(other.tryAcquire(grants.getFirst().name()).isEmpty());

    grants.clear();

    TestServer.until(
        "the lock to be freed",
        () -> {
          System.gc();
          return assertDoesNotThrow(() -> other.inspect(name + "/handle")).holders().isEmpty();
        });
    assertTrue(other.tryAcquire(name + "/delayed").isEmpty());
    assertTrue(other.tryAcquire(name).isEmpty());
  }

  @Test
  void aGraceOfZeroFreesTheLockOfRunningWork() throws Exception {
    Held held = start(client, Form.CALLBACK);
    client.close();
    assertFalse(held.isHeld());
    awaitFree(name);
  }

  @Test
  void theLockOfAThreadThatHasEndedIsFreed() throws Exception {
    HoldfastClient closing = connect(builder().closeTimeout(GRACE));
    Thread.ofPlatform().start(closing.asLock(name)::lock).join();
    closing.close();
    awaitFree(name);
  }

  private Held start(HoldfastClient holder, Form form) throws Exception {
    new Background<>(
        () -> {
          hold(holder, form);
          return true;
        });
    return started.get(TestServer.PATIENCE.toSeconds(), SECONDS);
  }

  private void hold(HoldfastClient holder, Form form) throws InterruptedException {
    switch (form) {
      case CALLBACK -> holder.runWithLock(name, DEFAULTS, this::work);
      case KEY -> holder.runOnceFor(name, "monday", this::work);
      case ELECTION -> holder.campaign(name, DEFAULTS, this::work);
      case GRANT -> {
        try (Grant grant = holder.acquire(name)) {
          work(grant);
        }
      }
      case TRY -> {
        try (Grant grant = holder.tryAcquire(name).orElseThrow()) {
          work(grant);
        }
      }
      case SET -> {
        try (LockSet set = holder.acquireAll(List.of(name, name + "/2"), DEFAULTS)) {
          work(set);
        }
      }
      case VIEW -> {
        Lock lock = holder.asLock(name);
        lock.lock();
        try {
          work(Grant.current(name));
        } finally {
          lock.unlock();
        }
      }
    }
  }

  private void work(Held held) {
    started.complete(held);
    mayReturn.join();
  }
}
