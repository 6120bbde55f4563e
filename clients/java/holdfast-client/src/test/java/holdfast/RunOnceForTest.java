package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testing.TestService;
import java.time.Duration;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class RunOnceForTest extends ClientFixture {
  /** The calls did not wait by default, so queued dates were skipped and looked done. */
  @Test
  void waitsForOtherKeys() throws Exception {
    Grant monday = other.acquire(name, DEFAULTS.onceFor("monday"));
    assertFalse(client.runOnceFor(name, "monday", Grant::check));
    var tuesday = new Background<>(() -> client.runOnceFor(name, "tuesday", Grant::check));
    LockOptions retried = DEFAULTS.onceFor("wednesday").retryFailed();
    var wednesday = new Background<>(() -> client.tryWithLock(name, retried, Grant::check));
    until(
        "two waiters",
        () -> state(name).waiters() == 2 || tuesday.task.isDone() || wednesday.task.isDone());
    monday.close();
    assertTrue(tuesday.result());
    assertTrue(wednesday.result());
  }

  @Test
  @Tag("full")
  void longWaitForItsOwnRunningKeyIsLogged() throws Exception {
    LockOptions retried = DEFAULTS.retryFailed();
    Grant monday = other.acquire(name, DEFAULTS.onceFor("monday"));
    var later =
        new Background<>(() -> client.tryWithLock(name, retried.onceFor("tuesday"), Grant::check));
    until("the first waiter", () -> state(name).waiters() == 1);
    var same =
        new Background<>(() -> client.tryWithLock(name, retried.onceFor("monday"), Grant::check));
    until("the warning", () -> warned(name, "key \"monday\""));
    assertTrue(warned(name, "holder: \"" + state(name).holders().get(0).label()));
    assertTrue(warned(name, "a wait of 0"));
    monday.close();
    assertFalse(same.result());
    assertTrue(later.result());
    assertFalse(warned(name, "key \"tuesday\""));
  }

  @Test
  void nestedCallIsSkippedOnlyForTheRunningKey() throws Exception {
    LockedTask<InterruptedException> job =
        grant -> {
          assertFalse(client.runOnceFor(name, "monday", Grant::check));
          assertThrows(
              HeldByYouException.class, () -> client.runOnceFor(name, "tuesday", Grant::check));
        };
    assertTrue(client.runOnceFor(name, "monday", job));
  }

  /** The skip was silent, so a scheduler's retry reported a success. */
  @Test
  void keyOfFailedRunIsSkippedWithWarning() throws Exception {
    LockedTask<RuntimeException> failing =
        grant -> {
          throw new IllegalStateException();
        };
    assertTrue(other.runOnceFor(name, "done", Grant::check));
    assertThrows(IllegalStateException.class, () -> other.runOnceFor(name, "run", failing));
    assertThrows(IllegalStateException.class, () -> other.runOnceFor(name, "tried", failing));
    assertFalse(client.runOnceFor(name, "done", failing));
    assertFalse(client.runOnceFor(name, "run", failing));
    assertTrue(client.tryAcquire(name, DEFAULTS.onceFor("tried")).isEmpty());
    for (String key : new String[] {"run", "tried"}) {
      until("a warning for " + key, () -> warned(name, "key \"" + key + "\" of lock"));
    }
    assertTrue(warned(name, "did not succeed (failed); retryFailed"));
    assertFalse(warned(name, "key \"done\""));
  }

  @Test
  void limitedWaitWarnsOnlyOfUndoneWork() throws Exception {
    checkWarnings(client, other);
  }

  @Test
  void limitedWaitWarnsOnlyOfUndoneWorkInMemory() throws Exception {
    TestService service = new TestService();
    try (HoldfastClient caller = service.client();
        HoldfastClient holder = service.client("other")) {
      checkWarnings(caller, holder);
    }
  }

  private void checkWarnings(HoldfastClient caller, HoldfastClient holder) throws Exception {
    LockedTask<RuntimeException> failing =
        grant -> {
          throw new IllegalStateException();
        };
    assertThrows(IllegalStateException.class, () -> holder.runOnceFor(name, "failed", failing));
    LockOptions retry = LockOptions.noWait().retryFailed();
    LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(10));
    holder.runOnceFor(
        name,
        "running",
        grant -> {
          assertFalse(caller.tryWithLock(name, retry.onceFor("running"), failing));
          assertFalse(caller.tryWithLock(name, retry.onceFor("failed"), failing));
          assertFalse(caller.tryWithLock(name, brief.onceFor("new"), failing));
          assertTrue(caller.tryAcquire(name, DEFAULTS.onceFor("tried")).isEmpty());
        });
    for (String key : new String[] {"failed", "new", "tried"}) {
      until("a warning for " + key, () -> warned(name, "key \"" + key + "\" was skipped"));
    }
    assertFalse(warned(name, "key \"running\""));
  }
}
