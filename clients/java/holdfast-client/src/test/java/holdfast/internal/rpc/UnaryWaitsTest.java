package holdfast.internal.rpc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.Workers;
import holdfast.testsupport.TestServer;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;

class UnaryWaitsTest {
  @Test
  void waitsBeyondTheLimitOnThreadsTakeTurns() {
    Workers workers = new Workers();
    Outcome<Boolean> turnsEnd = new Outcome<>();
    Set<Thread> threads = ConcurrentHashMap.newKeySet();
    Set<Call> sent = ConcurrentHashMap.newKeySet();
    Set<Call> sentAgain = ConcurrentHashMap.newKeySet();
    UnaryWaits waits =
        new UnaryWaits(
            workers,
            Clock.MILLISECOND,
            call -> {
              threads.add(Thread.currentThread());
              turnsEnd.awaitUninterruptibly(Clock.FOREVER);
              return sent.add(call) || !sentAgain.add(call);
            });
    try {
      for (int i = 0; i < 1100; i++) {
        waits.add(new Call(i, Method.ACQUIRE, "", /* unary= */ false, "lock " + i), "lock " + i);
      }
      turnsEnd.set(true);
      TestServer.until("two turns of each wait", () -> sentAgain.size() == 1100);
      assertEquals(1024, threads.size());
      assertFalse(waits.isCrowded());
    } finally {
      turnsEnd.set(true);
      workers.close(Clock.SECOND);
    }
  }
}
