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

  record Named(String name, Runnable body) implements Runnable {
    @Override
    public void run() {
      body.run();
    }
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
  void helpersTransactionIsCheckedAgainAtItsCommit() {
    OtherLocksTest.onNode(
        node -> {
          var written = new CompletableFuture<Boolean>();
          var replaced = new CompletableFuture<Boolean>();
          Runnable work =
              () -> {
                node.write("late");
                written.complete(true);
                replaced.join();
              };
          node.job(
              () -> {
                var helper =
                    CompletableFuture.runAsync(
                        () -> node.transact(work), task -> new Thread(task).start());
                CompletableFuture.anyOf(written, helper).join();
                Node.overrun();
                node.nextRun();
                replaced.complete(true);
                node.stale(helper::join);
              });
          node.assertNotes();
        });
  }

  @Test
  void threadThatAHelperStartsStopsWithTheJob() {
    OtherLocksTest.onNode(
        node -> {
          Consumer<String> write =
              note ->
                  Threads.onAnotherThread(() -> Threads.onAnotherThread(() -> node.write(note)));
          node.job(
              () -> {
                write.accept("a");
                Node.overrun();
                node.nextRun();
                node.stale(() -> write.accept("late"));
              });
          node.assertNotes("a");
        });
  }

  // The first refusal ends a job that waits for its tasks. Only a bean's tasks stay fenced then.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void taskThatIsLeftAfterTheFirstRefusalNeedsAnExecutorBean(boolean bean) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withBean(ExecutorService.class, Executors::newSingleThreadExecutor),
        node -> {
          ExecutorService pool =
              bean
                  ? node.context.getBean(ExecutorService.class)
                  : Executors.newSingleThreadExecutor();
          var ended = new CompletableFuture<Boolean>();
          List<CompletableFuture<Void>> tasks = new ArrayList<>();
          Runnable remaining =
              () -> {
                ended.join();
                node.write("remaining");
              };
          Runnable job =
              () -> {
                Node.overrun();
                node.nextRun();
                tasks.add(CompletableFuture.runAsync(() -> node.write("late"), pool));
                tasks.add(CompletableFuture.runAsync(remaining, pool));
                tasks.forEach(CompletableFuture::join);
              };
          node.stale(() -> node.job(job));
          ended.complete(true);
          if (bean) {
            node.stale(tasks.get(1)::join);
            node.assertNotes();
          } else {
            tasks.get(1).join();
            node.assertNotes("remaining");
          }
          pool.shutdown();
        });
  }

  // Its executor may read the record's fields, so it gets no wrapper. Only a warning was logged.
  @Test
  @SuppressWarnings("UnnecessaryMethodReference") // it hides the class
  void taskThatCannotBeWrappedMayOnlyRead() {
    String url = Database.POSTGRES.url();
    Executor executor = Threads::asRequest;
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner ->
            runner
                .withBean(Executor.class, () -> executor)
                .withPropertyValues("holdfast.fencing.optional=mail-*"),
        node -> {
          Executor bean = node.context.getBean(Executor.class);
          node.job(
              () -> {
                bean.execute(new Named("read", node::count));
                LedgerFixture.assertInvalid(
                    "task::run; or, to accept late writes, add holdfast.fencing.optional="
                        + node.lock,
                    () -> bean.execute(new Named("write", () -> node.write("unfenced"))));
                bean.execute(new Named("write", () -> node.write("a"))::run);
              });
          node.job(
              "mail-" + node.lock, () -> bean.execute(new Named("write", () -> node.write("b"))));
          bean.execute(new Named("write", () -> node.write("c")));
          node.assertNotes("a", "b", "c");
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
                        Threads.onAnotherThread(() -> node.write("a"));
                        grant.expireAfter(Duration.ZERO);
                        node.nextRun();
                        node.stale(() -> Threads.onAnotherThread(() -> node.write("late")));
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
