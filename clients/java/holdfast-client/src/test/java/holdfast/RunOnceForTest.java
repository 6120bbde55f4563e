package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.session.DefaultGrant;
import holdfast.testing.TestService;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class RunOnceForTest extends ClientFixture {
  /** The calls did not wait by default, so queued dates were skipped and looked done. */
  @Test
  void waitsForOtherKeys() throws Exception {
    RunningJob monday = new RunningJob(other, name, "monday");
    var tuesday = new Background<>(() -> client.runOnceFor(name, "tuesday", Grant::check));
    LockOptions retried = DEFAULTS.onceFor("wednesday").retryFailed();
    var wednesday = new Background<>(() -> client.tryWithLock(name, retried, Grant::check));
    until(
        "two waiters",
        () -> state(name).waiters() == 2 || tuesday.task.isDone() || wednesday.task.isDone());
    monday.succeed();
    assertTrue(tuesday.result());
    assertTrue(wednesday.result());
  }

  @Test
  @Tag("full")
  void longWaitForItsOwnRunningKeyIsLogged() throws Exception {
    LockOptions retried = DEFAULTS.retryFailed();
    RunningJob monday = new RunningJob(other, name, "monday");
    var later =
        new Background<>(() -> client.tryWithLock(name, retried.onceFor("tuesday"), Grant::check));
    until("the first waiter", () -> state(name).waiters() == 1);
    var same =
        new Background<>(() -> client.tryWithLock(name, retried.onceFor("monday"), Grant::check));
    until("the warning", () -> warned(name, "key \"monday\""));
    assertTrue(warned(name, "holder: \"" + state(name).holders().get(0).label()));
    assertTrue(warned(name, "a wait of 0"));
    monday.succeed();
    assertFalse(same.result());
    assertTrue(later.result());
    assertFalse(warned(name, "key \"tuesday\""));
  }

  @Test
  void nestedCallIsSkippedOnlyForAKeyThatHasSucceeded() throws Exception {
    assertTrue(client.runOnceFor(name, "sunday", Grant::check));
    LockedTask<InterruptedException> job =
        grant -> {
          assertFalse(client.runOnceFor(name, "sunday", Grant::check));
          assertThrows(
              HeldByYouException.class, () -> client.runOnceFor(name, "tuesday", Grant::check));
        };
    assertTrue(client.runOnceFor(name, "monday", job));
  }

  @Test
  void anEndlessWaitAwaitsARunningKeyAndSaysSo() throws Exception {
    RunningJob monday = new RunningJob(other, name, "monday");
    LockOptions endless = LockOptions.waitForever().onceFor("monday");
    var call = new Background<>(() -> client.tryWithLock(name, endless, Grant::check));
    awaitWaiters(1);
    until("the line in the log", () -> warned(name, "skipRunning"));
    monday.succeed();
    assertFalse(call.result());
  }

  // The service's refusal was passed on as it was, and said nothing about the key's work.
  @Test
  void aCallBehindAnotherKeySaysThatItsWorkIsNotDone() throws Exception {
    try (RunningJob monday = new RunningJob(other, name, "monday")) {
      for (LockOptions options :
          List.of(LockOptions.noWait(), LockOptions.noWait().retryFailed())) {
        var busy =
            assertThrows(
                BusyException.class,
                () -> client.runOnceFor(name, "tuesday", options, Grant::check));
        assertTrue(busy.getMessage().endsWith("; the work is not done"), busy.getMessage());
      }
    }
  }

  @Test
  void aRetryThatGetsNoLockCarriesTheFailedRun() throws Exception {
    new RunningJob(other, name, "sunday").fail();
    LockOptions retry = LockOptions.noWait().retryFailed();
    try (RunningJob monday = new RunningJob(other, name, "monday")) {
      assertFalse(client.runOnceFor(name, "monday", retry, Grant::check));
      var busy =
          assertThrows(
              BusyException.class, () -> client.runOnceFor(name, "sunday", retry, Grant::check));
      assertEquals("failed", busy.run().orElseThrow().outcome());
    }
  }

  /** The refund of a run that has started stands for a failover that erases it. */
  @Test
  void aCallThatHasSeenItsKeyRunningNeverRunsIt() throws Exception {
    TestService service = new TestService();
    try (HoldfastClient caller = service.client();
        HoldfastClient holder = service.client("other")) {
      RunningJob monday = new RunningJob(holder, name, "monday");
      LockOptions patient = LockOptions.waitAtMost(HOUR);
      var call = new Background<>(() -> caller.runOnceFor(name, "monday", patient, Grant::check));
      until("the call to await the run", () -> warned(name, "waiting for the outcome"));
      ((DefaultGrant) monday.grant).endPeriod();
      monday.fail();
      var closed = assertInstanceOf(ClosedException.class, call.failure());
      assertEquals("lost", closed.run().orElseThrow().outcome());
      assertTrue(caller.runOnceFor(name, "monday", Grant::check));
    }
  }

  @Test
  void aKeyThatIsLostWhileItsHolderArmsIsRunInMemory() throws Exception {
    TestService service = new TestService();
    try (HoldfastClient caller = service.client();
        HoldfastClient holder = service.client("other")) {
      CompletableFuture<Grant> arming = new CompletableFuture<>();
      Gate stuck =
          grant -> {
            arming.complete(grant);
            grant.awaitLoss();
          };
      LockOptions armed = LockOptions.noWait().arm(stuck); // or it would ask again
      var first = new Background<>(() -> holder.runOnceFor(name, "monday", armed, Grant::check));
      Grant grant = arming.get();
      var second = new Background<>(() -> caller.runOnceFor(name, "monday", Grant::check));
      until("the call to wait", () -> grant.isContended() || second.task.isDone());
      service.lose(grant);
      assertTrue(second.result());
      assertInstanceOf(LockLostException.class, first.failure());
    }
  }

  @Test
  void aCallThatReturnsTheGrantRefusesAJob() throws Exception {
    LockOptions key = DEFAULTS.onceFor("monday");
    LockOptions period = DEFAULTS.oncePer(HOUR).retryFailed();
    for (LockOptions job : List.of(key, period)) {
      assertThrows(InvalidException.class, () -> client.acquire(name, job));
      assertThrows(InvalidException.class, () -> client.tryAcquire(name, job));
    }
    assertTrue(client.runOnceFor(name, "monday", Grant::check));
  }

  @Test
  void aJobCannotRecordItsSuccessBeforeItReturns() throws Exception {
    LockedTask<RuntimeException> job =
        grant -> {
          assertThrows(InvalidException.class, grant::release);
          assertThrows(InvalidException.class, () -> grant.releaseAfter(Duration.ZERO));
          grant.close();
        };
    assertThrows(InvalidException.class, () -> client.runOnceFor(name, "monday", job));
    var closed =
        assertThrows(ClosedException.class, () -> other.runOnceFor(name, "monday", Grant::check));
    assertEquals("failed", closed.run().orElseThrow().outcome());
  }

  @Test
  void aJobThatReleasesItselfAsFailedIsNoSuccess() {
    assertThrows(
        ClosedException.class, () -> client.runOnceFor(name, "monday", Grant::releaseAsFailed));
  }
}
