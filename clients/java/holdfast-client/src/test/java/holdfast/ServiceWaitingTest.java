package holdfast;

import static holdfast.testsupport.TestServer.until;
import static java.util.concurrent.TimeUnit.MINUTES;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("full")
class ServiceWaitingTest extends ClientFixture {
  private static final LockOptions PATIENT = LockOptions.waitAtMost(HOUR);

  // A call without a session gave up after one search for a server, which takes five seconds.
  @Test
  void callsWithoutASessionOutlastARestart() throws Exception {
    try (TestServer own = TestServer.start();
        TestRelay relay = new TestRelay(own.address());
        HoldfastClient fresh = builder().servers(relay.address()).build();
        HoldfastClient idle = builder().servers(relay.address()).build()) {
      idle.inspect(name);
      relay.cut();
      own.stop();
      List<Background<Boolean>> calls =
          List.of(
              new Background<>(() -> fresh.tryWithLock(name + "/a", PATIENT, Grant::check)),
              new Background<>(() -> tryLock(fresh.asLock(name + "/b"))),
              new Background<>(() -> idle.runOnceFor(name + "/c", "monday", Grant::check)));
      assertThrows(UnavailableException.class, () -> idle.tryAcquire(name));
      assertThrows(UnavailableException.class, () -> fresh.acquire(name));
      own.startAgain();
      relay.forwardTo(own.address());
      for (Background<Boolean> call : calls) {
        assertTrue(call.result());
      }
    }
  }

  @Test
  void aLeaseThatEndsDuringArmingCostsNoRun() throws Exception {
    try (TestRelay relay = new TestRelay(server.address());
        HoldfastClient brief =
            builder().servers(relay.address()).ttl(Duration.ofSeconds(12)).build()) {
      AtomicInteger attempts = new AtomicInteger();
      Gate slow =
          grant -> {
            if (attempts.incrementAndGet() == 1) {
              relay.cut();
              assertTrue(grant.awaitLoss());
              relay.forwardTo(server.address());
            }
          };
      assertTrue(brief.tryWithLock(name, PATIENT.onceFor("monday").arm(slow), Grant::check));
      assertFalse(other.runOnceFor(name, "monday", Grant::check));
    }
  }

  // Each of these locks opened a session, with its own connections and threads.
  @Test
  void locksThatRecurShareASession() throws Exception {
    try (TestServer own = TestServer.start();
        HoldfastClient recurring =
            builder().servers(own.address()).ttl(Duration.ofSeconds(15)).label("recurs").build()) {
      recurring.acquire(name).close();
      until("the session to end", () -> !own.hasSession("recurs"));
      recurring.acquire(name).close();
      Thread.sleep(4000);
      assertTrue(own.hasSession("recurs"));
    }
  }

  private static boolean tryLock(Lock lock) throws InterruptedException {
    boolean locked = lock.tryLock(10, MINUTES);
    if (locked) {
      lock.unlock();
    }
    return locked;
  }
}
