package holdfast.boottest;

import static holdfast.boottest.LedgerFixture.insert;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadFactory;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.task.AsyncTaskExecutor;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.AsyncConfigurer;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.concurrent.ConcurrentTaskExecutor;
import org.springframework.scheduling.concurrent.ConcurrentTaskScheduler;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** The tasks that a job submits, and executors that no job uses. */
@Tag("full")
class TasksTest {
  @EnableAsync
  static class OwnExecutor implements AsyncConfigurer {
    @Override
    public Executor getAsyncExecutor() {
      return task -> new Thread(task).start();
    }
  }

  static class Helper {
    @Async
    public CompletableFuture<Boolean> run(Runnable body) {
      body.run();
      return CompletableFuture.completedFuture(true);
    }
  }

  /** Like VirtualThreadTaskExecutor, it has no task decorator. */
  static class ThreadPerTask implements AsyncTaskExecutor {
    @Override
    public void execute(Runnable task) {
      new Thread(task).start();
    }
  }

  private static ApplicationContextRunner withAsync(ApplicationContextRunner runner) {
    return runner.withUserConfiguration(OwnExecutor.class, Helper.class);
  }

  private static CompletableFuture<Boolean> async(Node node, Runnable body) {
    return node.context.getBean(Helper.class).run(body);
  }

  @ParameterizedTest
  @EnumSource
  void tasksOfEveryExecutorAreFenced(Database database) {
    Node.onBoth(
        database,
        runner ->
            withAsync(runner)
                .withBean(ThreadPerTask.class)
                .withBean(Executor.class, () -> Threads::onAnotherThread)
                .withBean(ExecutorService.class, Executors::newCachedThreadPool),
        node -> {
          List<Executor> executors =
              new ArrayList<>(node.context.getBeansOfType(Executor.class).values());
          executors.add(task -> async(node, task).join());
          Runnable write = () -> node.write(java.util.UUID.randomUUID().toString());
          node.job(
              () -> {
                executors.forEach(executor -> CompletableFuture.runAsync(write, executor).join());
                node.takeOver();
                executors.forEach(
                    executor -> node.stale(CompletableFuture.runAsync(write, executor)::join));
              });
          assertEquals(node.holdfast ? 4 : 8, node.count());
        });
  }

  // A lock that had expired never counted as released, so the next run was taken for a takeover.
  @ParameterizedTest
  @EnumSource
  void tasksOutliveAJobThatOverrunsAlone(Database database) {
    Node.onBoth(
        database,
        TasksTest::withAsync,
        node -> {
          var resume = new CompletableFuture<Boolean>();
          List<CompletableFuture<Boolean>> tasks = new ArrayList<>();
          node.job(
              () -> {
                IntStream.range(0, 20)
                    .forEach(
                        i -> tasks.add(async(node, () -> node.write(i + " " + resume.join()))));
                Node.overrun();
              });
          node.nextRun();
          resume.complete(true);
          tasks.forEach(CompletableFuture::join);
          assertEquals(20, node.count());
        });
  }

  @ParameterizedTest
  @EnumSource
  void tasksDoNotOutliveAJobThatWasTakenOver(Database database) {
    Node.onBoth(
        database,
        TasksTest::withAsync,
        node -> {
          var resume = new CompletableFuture<String>();
          List<CompletableFuture<Boolean>> tasks = new ArrayList<>();
          node.job(
              () -> {
                tasks.add(async(node, () -> node.write(resume.join())));
                Node.overrun();
                node.nextRun();
              });
          resume.complete("late");
          node.stale(tasks.get(0)::join);
          node.assertNotesUnlessLate();
        });
  }

  @Test
  void staleTaskCommitsNothingThroughARoutine() {
    Node.direct(Database.MYSQL.url())
        .batchUpdate(
            "CREATE PROCEDURE commits() BEGIN " + insert("late") + "; COMMIT; END",
            "CREATE FUNCTION writes() RETURNS int DETERMINISTIC BEGIN "
                + insert("late")
                + "; RETURN 1; END");
    for (String sql : List.of("CALL commits()", "SET @n = writes()", "DO writes()")) {
      Node.onBoth(
          Database.MYSQL,
          TasksTest::withAsync,
          node -> {
            Runnable call = () -> node.jdbc.execute(sql);
            Runnable inTransaction =
                () ->
                    node.transact(
                        () -> {
                          node.count();
                          node.takeOver();
                          call.run();
                        });
            node.job(
                () -> {
                  for (Runnable task : List.of(inTransaction, call)) {
                    node.stale(async(node, task)::join);
                    node.assertNotesUnlessLate();
                  }
                });
          });
    }
  }

  // A task decorator hid the scheduler's futures, and the tasks, from their executors.
  @Test
  void executorsKeepTheirOwnTasks() {
    List<Runnable> rejected = new ArrayList<>();
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean(
                    ThreadPoolTaskScheduler.class,
                    () -> {
                      var scheduler = new ThreadPoolTaskScheduler();
                      scheduler.setRemoveOnCancelPolicy(true);
                      return scheduler;
                    })
                .withBean(
                    ThreadPoolTaskExecutor.class,
                    () -> {
                      var pool = new ThreadPoolTaskExecutor();
                      pool.setRejectedExecutionHandler((task, executor) -> rejected.add(task));
                      return pool;
                    }),
        node -> {
          var scheduler = node.context.getBean(ThreadPoolTaskScheduler.class);
          Runnable timeout =
              () -> scheduler.schedule(() -> {}, Instant.now().plusSeconds(3600)).cancel(false);
          timeout.run();
          node.job(timeout);
          assertEquals(0, scheduler.getScheduledThreadPoolExecutor().getQueue().size());

          var pool = node.context.getBean(ThreadPoolTaskExecutor.class);
          pool.shutdown();
          rejected.clear();
          var ofRequest = new FutureTask<>(() -> true);
          var ofJob = new FutureTask<>(() -> true);
          pool.execute(ofRequest);
          node.job(() -> pool.execute(ofJob));
          rejected.forEach(task -> assertTrue(((Future<?>) task).cancel(false)));
          assertTrue(ofRequest.isCancelled());
          assertTrue(ofJob.isCancelled());
        });
  }

  // Their inherited final methods kept them from being wrapped, without a warning.
  @Test
  void tasksOfSchedulersWithFinalMethodsAreFenced() {
    ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean(SimpleAsyncTaskScheduler.class)
                .withBean(ConcurrentTaskScheduler.class, () -> new ConcurrentTaskScheduler(timer)),
        node -> {
          for (TaskScheduler scheduler :
              node.context.getBeansOfType(TaskScheduler.class).values()) {
            var ran = new CompletableFuture<Boolean>();
            var _ = scheduler.schedule(() -> ran.complete(true), Instant.now());
            assertTrue(ran.get());
            node.job(
                () -> {
                  node.takeOver();
                  Runnable write = () -> node.write("late");
                  node.stale(CompletableFuture.runAsync(write, (Executor) scheduler)::join);
                });
            node.assertNotesUnlessLate();
          }
        });
    timer.shutdown();
  }

  // They read the state of the proxy, which had none.
  @Test
  void finalGettersOfExecutorsWork() {
    ThreadFactory threads = Thread::new;
    Executor inner = Threads::onAnotherThread;
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean(ConcurrentTaskExecutor.class, () -> new ConcurrentTaskExecutor(inner))
                .withBean(
                    SimpleAsyncTaskExecutor.class,
                    () -> {
                      var executor = new SimpleAsyncTaskExecutor(threads);
                      executor.setConcurrencyLimit(3);
                      return executor;
                    }),
        node -> {
          var concurrent = node.context.getBean(ConcurrentTaskExecutor.class);
          assertSame(inner, concurrent.getConcurrentExecutor());

          var simple = node.context.getBean(SimpleAsyncTaskExecutor.class);
          assertSame(threads, simple.getThreadFactory());
          assertEquals(3, simple.getConcurrencyLimit());
          assertTrue(simple.isThrottleActive());
          assertTrue(List.of(simple).contains(simple));

          simple.setThreadNamePrefix("mail-");
          assertEquals("mail-", simple.getThreadNamePrefix());
          simple.setConcurrencyLimit(5);
          simple.setThreadFactory(task -> new Thread(task, "renamed"));
          assertEquals(5, simple.getConcurrencyLimit());
          assertEquals("renamed", simple.submit(() -> Thread.currentThread().getName()).get());
        });
  }

  @Test
  void scheduledTaskLeavesNoLockOnItsThread() {
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean(ThreadPoolTaskScheduler.class),
        node -> {
          var scheduler = node.context.getBean(ThreadPoolTaskScheduler.class);
          scheduler
              .schedule(
                  () -> Node.leaveToExpire(node.provider(), node.lock, Duration.ofMillis(1)),
                  Instant.now())
              .get();
          node.nextRun();
          scheduler.schedule(() -> node.write("a"), Instant.now()).get();
          node.assertNotes("a");
        });
  }
}
