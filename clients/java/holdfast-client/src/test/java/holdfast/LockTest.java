package holdfast;

import static holdfast.testsupport.TestServer.PATIENCE;
import static holdfast.testsupport.TestServer.until;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class LockTest extends ClientFixture {
  @Test
  void busyNamesTheHolderAfterATryAndAfterAWait() throws Exception {
    try (Grant held = other.acquire(name, DEFAULTS.value("db7 \"grün\""))) {
      for (LockOptions options :
          List.of(LockOptions.noWait(), LockOptions.waitAtMost(Duration.ofMillis(200)))) {
        Holder holder =
            assertThrows(BusyException.class, () -> client.acquire(name, options))
                .holder()
                .orElseThrow();
        assertEquals("other", holder.label());
        assertEquals(held.tokenNumber(), holder.tokenNumber());
      }
      assertTrue(client.tryAcquire(name).isEmpty());
      assertEquals("db7 \"grün\"", client.inspect(name).valueText().orElseThrow());
      assertEquals(0, client.inspect(name).waiters());
      assertEquals(held.tokenNumber(), Token.parse(held.token()).number());
    }
  }

  @Test
  void anotherThreadMayCloseAGrant() throws Exception {
    Grant grant = new Background<>(() -> client.acquire(name)).result();
    grant.close();
    grant.close();
    assertEquals(LossReason.RELEASED, assertThrows(LockLostException.class, grant::check).reason());
    assertFalse(grant.awaitLoss());
    awaitFree(name);
  }

  @Test
  void aNestedBlockIsReportedButAHandleMayBeWaitedFor() throws Exception {
    client.runWithLock(
        name,
        DEFAULTS,
        grant -> {
          assertSame(grant, Grant.current(name));
          assertThrows(HeldByYouException.class, () -> client.acquire(name));
        });
    assertThrows(InvalidException.class, () -> Grant.current(name));

    CompletableFuture<Grant> first = new CompletableFuture<>();
    Background<Grant> second =
        new Background<>(
            () -> {
              first.complete(client.acquire(name));
              return client.acquire(name);
            });
    awaitWaiters(1);
    first.get().close();
    second.result().close();
  }

  @Test
  void failedWorkRunsAgainOnlyWithRetryFailed() throws Exception {
    LockOptions monday = DEFAULTS.onceFor("monday").retryFailed();
    IOException failure = new IOException();
    LockedTask<IOException> failing =
        grant -> {
          throw failure;
        };
    assertSame(
        failure, assertThrows(IOException.class, () -> client.tryWithLock(name, monday, failing)));
    assertTrue(client.tryWithLock(name, monday, Grant::check));
    assertFalse(client.tryWithLock(name, monday, Grant::check));

    assertThrows(IOException.class, () -> client.runOnceFor(name, "tuesday", failing));
    assertThrows(ClosedException.class, () -> client.runOnceFor(name, "tuesday", Grant::check));
  }

  @Test
  void keyRunsAgainOnceItIsForgotten() throws Exception {
    LockOptions monday = DEFAULTS.onceFor("monday").remember(Duration.ofSeconds(1));
    assertTrue(client.tryWithLock(name, monday, Grant::check));
    assertTrue(client.runOnceFor(name, "tuesday", Grant::check)); // the last success is kept
    until("the key to be forgotten", () -> !server.cli("lock", "get", name).contains("monday"));
    assertTrue(client.tryWithLock(name, monday, Grant::check));
  }

  @Test
  void busyFromInsideTheWorkIsNotASkippedRun() throws Exception {
    try (Grant inner = other.acquire(name + "/inner")) {
      assertThrows(
          BusyException.class,
          () ->
              client.runOnce(name, HOUR, g -> client.acquire(inner.name(), LockOptions.noWait())));
    }
    assertFalse(client.runOnce(name, HOUR, Grant::check));
  }

  @Test
  void aGateThatFailsCostsNeitherTheLockNorThePeriod() throws Exception {
    Thread caller = Thread.currentThread();
    Gate broken =
        grant -> {
          assertSame(caller, Thread.currentThread());
          throw new IllegalStateException("broken");
        };
    LockOptions hourly = DEFAULTS.oncePer(HOUR);
    assertThrows(IllegalStateException.class, () -> client.acquire(name, hourly.arm(broken)));
    awaitFree(name);
    client.acquire(name, hourly).close();
  }

  @Test
  void aLossIsSignalledAndLoggedButInterruptsNothing() throws Exception {
    Grant grant = attentiveClient().acquire(name);
    CompletableFuture<LockLostException> told = new CompletableFuture<>();
    grant.onLost(told::complete);
    revoke(grant);
    assertTrue(grant.awaitLoss(PATIENCE));
    assertEquals(LossReason.REVOKED, told.get(PATIENCE.toSeconds(), SECONDS).reason());
    assertFalse(Thread.currentThread().isInterrupted());
    assertEquals(Duration.ZERO, grant.remaining());
    assertThrows(LockLostException.class, grant::close);
    until("a warning", () -> warned(name, "revoked"));
  }

  @Test
  void aLossThatTheReleaseFindsDoesNotHideTheWorksException() {
    LockedTask<IOException> work =
        grant -> {
          revoke(grant);
          throw new IOException();
        };
    IOException error =
        assertThrows(IOException.class, () -> client.runWithLock(name, DEFAULTS, work));
    assertInstanceOf(LockLostException.class, error.getSuppressed()[0]);
  }

  @Test
  void aDroppedGrantIsReportedAndStaysHeld() throws Exception {
    String token = client.acquire(name).token();
    until(
        "a warning",
        () -> {
          System.gc();
          return warned(name, "garbage-collected");
        });
    client.acquire(name + "/later").close();
    assertEquals(token, state(name).holders().get(0).token());
  }

  @Test
  void expiryCanBeMovedAndThenFreesTheLock() throws Exception {
    Grant grant = client.acquire(name);
    grant.expireAfter(HOUR);
    grant.expireAfter(Duration.ofMillis(10));
    other.acquire(name).close();
    assertEquals(LossReason.MAX_HOLD, assertThrows(LockLostException.class, grant::close).reason());
    assertThrows(LockLostException.class, () -> grant.expireAfter(HOUR));
  }

  @Test
  void expiryKeepsTheLockDelay() throws Exception {
    Duration delay = Duration.ofMillis(700);
    Grant grant = client.acquire(name, DEFAULTS.lockDelay(delay));
    long start = System.nanoTime();
    grant.expireAfter(Duration.ZERO);
    assertFalse(grant.isHeld());
    other.acquire(name).close();
    assertTrue(System.nanoTime() - start >= delay.toNanos());
  }

  @Test
  void aDelayedReleaseOutlastsClose() throws Exception {
    Duration delay = Duration.ofMillis(700);
    long start;
    try (Grant grant = client.acquire(name)) {
      start = System.nanoTime();
      grant.releaseAfter(delay);
      assertFalse(grant.isHeld());
    }
    other.acquire(name).close();
    assertTrue(System.nanoTime() - start >= delay.toNanos());
  }

  @Test
  void aSetArmsEachMembersGatesAndHoldsAllOrNone() throws Exception {
    List<String> armed = new ArrayList<>();
    Map<String, LockOptions> members =
        Map.of(name + "/b", DEFAULTS.shared(), name + "/a", DEFAULTS.arm(g -> armed.add("own")));
    LockOptions options = LockOptions.noWait().arm(grant -> armed.add(grant.name()));
    try (Grant blocker = other.acquire(name + "/b")) {
      BusyException busy =
          assertThrows(BusyException.class, () -> client.acquireAll(members, options));
      assertEquals(blocker.name(), busy.lock());
      awaitFree(name + "/a");
    }
    try (LockSet set = client.acquireAll(members, options)) {
      assertEquals(List.of("own", name + "/a", name + "/b"), armed);
      assertEquals(Token.Mode.SHARED, Token.parse(set.get(name + "/b").token()).mode());
    }
    awaitFree(name + "/b");
  }

  @Test
  void aSetThatLosesAMemberStopsWaiting() throws Exception {
    HoldfastClient attentive = attentiveClient();
    String first = name.substring(0, name.length() - 1);
    try (Grant blocker = other.acquire(name)) {
      Background<LockSet> set =
          new Background<>(() -> attentive.acquireAll(List.of(name, first), DEFAULTS));
      awaitWaiters(1);
      long number = state(first).holders().get(0).tokenNumber();
      server.cli("lock", "revoke", first, "--token", "" + number);
      assertEquals(first, assertInstanceOf(LockLostException.class, set.failure()).lock());
      awaitWaiters(0);
    }
  }

  @Test
  void aCandidateLeadsAgainAfterALossAndResignsByReturning() throws Exception {
    List<Long> terms = new ArrayList<>();
    attentiveClient()
        .campaign(
            name,
            DEFAULTS.value("here"),
            grant -> {
              terms.add(grant.tokenNumber());
              assertTrue(server.cli("elect", name, "--show").contains("here"));
              if (terms.size() == 1) {
                revoke(grant);
                grant.awaitLoss();
                grant.check();
              }
            });
    assertEquals(2, terms.size());
    assertTrue(terms.get(1) > terms.get(0));
    awaitFree(name);
  }

  @Test
  void aJobThatClosesItsClientCanFinish() throws Exception {
    HoldfastClient closing = connect(builder().closeTimeout(HOUR));
    assertTrue(closing.runOnceFor(name, "monday", grant -> closing.close()));
    var refusal =
        assertThrows(
            ClosedException.class,
            () -> other.runWithLock(name, DEFAULTS.onceFor("monday"), Grant::check));
    assertEquals("succeeded", refusal.run().orElseThrow().outcome());
  }

  @Test
  void aKeyThatNobodyRanIsNotSkipped() throws Exception {
    assertTrue(client.runOnce(name, HOUR, Grant::check));
    assertThrows(ClosedException.class, () -> client.runOnceFor(name, "monday", Grant::check));
  }

  @Test
  void aCampaignSurvivesAGateThatIsDown() throws Exception {
    List<Grant> armed = new ArrayList<>();
    Gate gate =
        grant -> {
          armed.add(grant);
          if (armed.size() == 1) {
            throw new IllegalStateException("connection refused");
          }
        };
    client.campaign(name, DEFAULTS.arm(gate), Grant::check);
    assertEquals(2, armed.size());
  }

  @Test
  void closingEndsACampaignAndRefusesNewCalls() throws Exception {
    try (Grant primary = other.acquire(name)) {
      Background<Boolean> candidate =
          new Background<>(
              () -> {
                client.campaign(name, DEFAULTS, Grant::awaitLoss);
                return true;
              });
      awaitWaiters(1);
      client.close();
      assertTrue(candidate.result());
      assertThrows(InvalidException.class, () -> client.acquire(name));
      assertThrows(InvalidException.class, () -> client.inspect(name));
    }
  }
}
