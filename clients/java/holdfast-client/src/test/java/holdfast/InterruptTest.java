package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

class InterruptTest extends ClientFixture {
  private static final int INTERRUPTS = 1000;

  @Test
  void aCancelledFutureLeavesTheQueue() throws Exception {
    try (Grant held = other.acquire(name)) {
      Background<Grant> interrupted = new Background<>(() -> client.acquire(name));
      Background<Grant> cancelled = new Background<>(() -> client.acquire(name));
      awaitWaiters(2);
      interrupted.thread.interrupt();
      cancelled.task.cancel(true);
      assertInstanceOf(InterruptedException.class, interrupted.failure());
      awaitWaiters(0);
    }
    awaitFree(name);
  }

  @Test
  void anInterruptedThreadReleasesAndKeepsItsFlag() throws Exception {
    for (int i = 0; i < 20; i++) {
      Grant grant = client.acquire(name);
      Thread.currentThread().interrupt();
      grant.close();
      assertTrue(Thread.interrupted());
      assertEquals(List.of(), state(name).holders());
    }
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> client.acquire(name));
  }

  @ParameterizedTest
  @EnumSource(names = {"PASSES", "REFUSES"})
  void randomInterruptsLeaveNothing(TestProxy.Upgrade upgrade) throws Exception {
    try (TestProxy proxy = new TestProxy(server.address(), upgrade);
        HoldfastClient proxied = builder().servers(proxy.address()).build()) {
      interruptAtRandom(proxied, Executors.defaultThreadFactory());
    }
  }

  @Test
  void randomInterruptsOfVirtualThreadsLeaveNothing() throws Exception {
    interruptAtRandom(client, Thread.ofVirtual().factory());
  }

  private void interruptAtRandom(HoldfastClient target, ThreadFactory factory) throws Exception {
    // Without the anchor, the session could end, and with it whatever has leaked.
    try (Grant anchor = target.acquire(name + "/anchor")) {
      AtomicInteger abandoned = new AtomicInteger();
      AtomicInteger granted = new AtomicInteger();
      AtomicBoolean stop = new AtomicBoolean();
      Queue<Throwable> failures = new ConcurrentLinkedQueue<>();
      List<Thread> threads = new ArrayList<>();
      for (int i = 0; i < 8; i++) {
        String lock = name + "/" + i % 3;
        Runnable work =
            () -> {
              while (!stop.get()) {
                try {
                  target.runWithLock(lock, DEFAULTS, grant -> granted.incrementAndGet());
                } catch (InterruptedException e) {
                  abandoned.incrementAndGet();
                }
              }
            };
        Thread thread = factory.newThread(work);
        thread.setUncaughtExceptionHandler((t, failure) -> failures.add(failure));
        thread.start();
        threads.add(thread);
      }
      ThreadLocalRandom random = ThreadLocalRandom.current();
      while ((abandoned.get() < INTERRUPTS || granted.get() < 20) && failures.isEmpty()) {
        // The pauses grow until some calls succeed, however slow the machine is.
        int steps = 1 + abandoned.get() / 250 + Math.max(0, abandoned.get() - INTERRUPTS);
        TimeUnit.NANOSECONDS.sleep(random.nextLong(2_000_000L * steps));
        threads.get(random.nextInt(threads.size())).interrupt();
      }
      stop.set(true);
      for (Thread thread : threads) {
        thread.join();
      }
      assertEquals(List.of(), List.copyOf(failures));
      for (int i = 0; i < 3; i++) {
        awaitFree(name + "/" + i);
      }
    }
  }
}
