package holdfast;

import static holdfast.testsupport.TestServer.until;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.Executors;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;

@SuppressWarnings("LockNotBeforeTry") // the tests count the calls themselves
class AsLockTest extends ClientFixture {
  @Test
  void allViewsOfANameAreOneReentrantLock() throws Exception {
    Lock lock = client.asLock(name);
    lock.lock();
    assertTrue(client.asLock(name).tryLock());
    assertFalse(new Background<>(lock::tryLock).result());
    assertFalse(new Background<>(() -> lock.tryLock(100, MILLISECONDS)).result());
    assertInstanceOf(
        IllegalMonitorStateException.class,
        new Background<>(Executors.callable(lock::unlock)).failure());
    lock.unlock();
    assertEquals(Grant.current(name).token(), state(name).holders().get(0).token());
    client.asLock(name).unlock();
    awaitFree(name);
    assertTrue(Grant.allCurrent().isEmpty());
  }

  @Test
  void reentryAfterALossThrowsAndUnlockStillCountsDown() throws Exception {
    Lock lock = attentiveClient().asLock(name);
    lock.lock();
    lock.lock();
    Grant grant = Grant.current(name);
    revoke(grant);
    grant.awaitLoss();
    assertThrows(LockLostException.class, lock::tryLock);
    assertThrows(LockLostException.class, lock::unlock);
    assertThrows(LockLostException.class, lock::unlock);
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
    assertTrue(lock.tryLock());
    lock.unlock();
  }

  @Test
  void lockOfAThreadThatHasEndedIsLogged() throws Exception {
    assertTrue(new Background<>(client.asLock(name)::tryLock).result());
    until("the warning", () -> warned(name, "has ended without unlocking"));
  }

  @Test
  void reentryCannotAddAGate() {
    Lock lock = client.asLock(name);
    lock.lock();
    assertThrows(InvalidException.class, client.asLock(name, grant -> {})::lock);
    lock.unlock();
    awaitFree(name);
  }

  @Test
  void lockWaitsThroughAnInterruptAndKeepsTheFlag() throws Exception {
    Lock lock = client.asLock(name);
    Background<Boolean> first;
    try (Grant held = other.acquire(name)) {
      first =
          new Background<>(
              () -> {
                lock.lock();
                lock.unlock();
                return Thread.interrupted();
              });
      awaitWaiters(1);
      first.thread.interrupt();
      other.acquire(name + "/round-trip").close();
    }
    assertTrue(first.result());
  }
}
