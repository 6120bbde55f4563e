package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.HoldfastClient;
import holdfast.LockLostException;
import holdfast.boottest.Node.Database;
import holdfast.spring.Fencing;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** Threads that a job uses without one of Spring's executors. Their late writes landed. */
class HelperThreadsTest {
  static class Mail implements Runnable {
    @Override
    public void run() {}
  }

  @Test
  void executorServiceBeanIsFenced() {
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean(ExecutorService.class, () -> Executors.newFixedThreadPool(2)),
        node ->
            ExecutorFencingTest.assertFenced(node, node.context.getBean(ExecutorService.class)));
  }

  @Test
  void executorThatAJobCreatesStopsWithThatJob() {
    Node.onBoth(
        Database.POSTGRES,
        node -> {
          ExecutorService pool = Executors.newSingleThreadExecutor();
          Consumer<String> write =
              note -> CompletableFuture.runAsync(() -> node.write(note), pool).join();
          node.job(
              () -> {
                write.accept("a");
                Node.overrun();
                write.accept("b");
                node.nextRun();
                node.stale(() -> write.accept("late"));
                node.stale(
                    CompletableFuture.runAsync(() -> node.transact(() -> node.write("later")), pool)
                        ::join);
                // With few cores, a future replaces the common pool by a thread of the caller.
                Executor common = task -> ForkJoinPool.commonPool().execute(task);
                CompletableFuture.runAsync(() -> node.write("common pool"), common).join();
              });
          write.accept("unrelated");
          pool.shutdown();
          assertEquals(
              node.holdfast ? 0 : 1, node.outside.update("DELETE FROM note WHERE body = 'later'"));
          node.assertNotesUnlessLate("a", "b", "common pool", "unrelated");
        });
  }

  @Test
  void parallelStreamStopsWithItsJob() {
    Node.onBoth(
        Database.POSTGRES,
        node -> {
          node.job(
              () -> {
                inParallelStream(() -> node.write("a"));
                Node.overrun();
                node.nextRun();
                inParallelStream(() -> node.stale(() -> node.write("late")));
              });
          node.assertNotesUnlessLate("a");
        });
  }

  @Test
  void threadOfARunForAKeyStopsWithThatRun() {
    OtherLocksTest.onNode(
        node -> {
          HoldfastClient client = node.context.getBean(HoldfastClient.class);
          assertThrows(
              LockLostException.class,
              () ->
                  client.runOnceFor(
                      node.lock,
                      "monday",
                      grant -> {
                        Bank.onAnotherThread(() -> node.write("a"));
                        grant.expireAfter(Duration.ZERO);
                        node.nextRun();
                        node.stale(() -> Bank.onAnotherThread(() -> node.write("late")));
                      }));
          node.assertNotes("a");
        });
  }

  // The handler got a wrapper, and so saved no mail.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void rejectionHandlerSeesATaskThatHasNoLock(boolean decorated) {
    List<Runnable> rejected = new ArrayList<>();
    Supplier<ThreadPoolTaskExecutor> saving =
        () -> {
          var executor = new ThreadPoolTaskExecutor();
          executor.setRejectedExecutionHandler((task, pool) -> rejected.add(task));
          if (decorated) {
            executor.setTaskDecorator(Fencing.taskDecorator());
          }
          return executor;
        };
    StarterTest.RUNNER
        .withBean(ThreadPoolTaskExecutor.class, saving)
        .run(
            context -> {
              var executor = context.getBean(ThreadPoolTaskExecutor.class);
              executor.shutdown();
              List<Runnable> mails = List.of(new Mail(), new Mail() {});
              mails.forEach(executor::execute);
              assertEquals(mails, rejected);
            });
  }

  /** Runs the work once, on a thread of the common pool. */
  private static void inParallelStream(Runnable work) {
    Thread job = Thread.currentThread();
    var claimed = new AtomicBoolean();
    var done = new CompletableFuture<Boolean>();
    IntStream.range(0, 2)
        .parallel()
        .forEach(
            i -> {
              if (Thread.currentThread().equals(job)) {
                done.join();
              } else if (claimed.compareAndSet(false, true)) {
                try {
                  work.run();
                } finally {
                  done.complete(true);
                }
              }
            });
  }
}
