package holdfast.internal.session;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;

/** Surplus callers polled a semaphore. They now sleep, so every event has to wake them. */
class WaitPermitsTest {
  private final WaitPermits permits = new WaitPermits(0);

  @Test
  void permitsGoToWaitersInOrder() throws Exception {
    FutureTask<Boolean> first = queue(List.of());
    assertFalse(permits.take(1, List.of()));
    FutureTask<Boolean> second = queue(List.of());
    permits.release();
    assertTrue(first.get());
    assertFalse(second.isDone());
    permits.release();
    assertTrue(second.get());
  }

  @Test
  void aWaiterThatLeavesTakesNoPermit() throws Exception {
    Outcome<Boolean> loss = new Outcome<>();
    FutureTask<Boolean> member = queue(List.of(loss));
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> permits.take(Clock.FOREVER, List.of()));
    FutureTask<Boolean> last = queue(List.of());
    loss.set(true);
    assertFalse(member.get());
    permits.release();
    assertTrue(last.get());
  }

  @Test
  void closingEndsAllWaits() throws Exception {
    FutureTask<Boolean> waiter = queue(List.of());
    permits.close();
    assertFalse(waiter.get());
    assertFalse(permits.take(Clock.FOREVER, List.of()));
  }

  private FutureTask<Boolean> queue(List<Outcome<Boolean>> ends) {
    FutureTask<Boolean> task = new FutureTask<>(() -> permits.take(Clock.FOREVER, ends));
    Thread thread = new Thread(task);
    thread.setDaemon(true);
    thread.start();
    until("the thread to wait", () -> thread.getState() == Thread.State.TIMED_WAITING);
    return task;
  }
}
