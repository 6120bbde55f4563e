package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import holdfast.spring.Fencing;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.task.SimpleAsyncTaskSchedulerBuilder;
import org.springframework.boot.task.ThreadPoolTaskExecutorBuilder;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.core.task.TaskDecorator;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** The remedies that the upgrade page and the warnings give for the starter's known conflicts. */
@Tag("full")
class RemediesTest {
  /** A wrapper has only the public interfaces of its task. */
  public interface Letter extends Runnable {}

  static final class Mail implements Letter {
    @Override
    public void run() {}
  }

  /** No subclass can stand in for it. */
  static final class Mailer implements Executor {
    private final Executor pool;

    Mailer(Executor pool) {
      this.pool = pool;
    }

    @Override
    public void execute(Runnable task) {
      pool.execute(task);
    }
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void queueAndRejectionHandlerSeeAnInterfaceOrWithLegacyTheTask(boolean legacy) {
    List<Runnable> rejected = new ArrayList<>();
    Supplier<ThreadPoolTaskExecutor> small =
        () -> {
          var executor = new ThreadPoolTaskExecutor();
          executor.setMaxPoolSize(1);
          executor.setQueueCapacity(2);
          executor.setRejectedExecutionHandler((task, pool) -> rejected.add(task));
          return executor;
        };
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean(ThreadPoolTaskExecutor.class, small)
                .withPropertyValues("holdfast.legacy=" + (legacy ? "executors" : "")),
        node -> {
          var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
          ThreadPoolExecutor pool = executor.getThreadPoolExecutor();
          var busy = new CompletableFuture<Boolean>();
          executor.execute(busy::join);
          var queued = new Mail();
          executor.execute(queued);
          var ran = new AtomicBoolean();
          Future<?> submitted = executor.submit(() -> ran.set(true));
          executor.execute(new Mail());

          boolean wraps = node.holdfast && !legacy;
          Runnable seen = rejected.remove(0);
          assertTrue(seen instanceof Letter);
          assertEquals(!wraps, seen instanceof Mail);
          assertEquals(!wraps, pool.remove(queued));
          submitted.cancel(false);
          pool.purge();
          assertEquals(wraps ? 1 : 0, pool.getQueue().size());
          busy.complete(true);
        });
  }

  @Test
  @ExtendWith(OutputCaptureExtension.class)
  void executorIsFencedByItsInterfaceOrItsPool(CapturedOutput log) {
    Executor threads = task -> new Thread(task).start();
    var pool = new CompletableFuture<Executor>();
    Node.run(
        true,
        Database.POSTGRES.url(),
        () -> Node.hikari(Database.POSTGRES.url(), 4),
        runner ->
            runner
                .withBean("byInterface", Executor.class, () -> new Mailer(threads))
                .withBean("workers", ThreadPoolTaskExecutor.class)
                .withBean(
                    "byClass", Mailer.class, () -> new Mailer(task -> pool.join().execute(task))),
        node -> {
          pool.complete(node.context.getBean("workers", Executor.class));
          ExecutorFencingTest.assertFenced(
              node,
              node.context.getBean("byInterface", Executor.class),
              node.context.getBean("byClass", Executor.class));
        });
    assertTrue(
        log.getAll()
            .contains(
                "executor byClass: if a job writes through it, declare it by its interface, or make its pool a bean"));
  }

  // Boot combines the two decorators, so the starter cannot tell that a task is periodic.
  @Test
  void periodicTaskThatIsStartedUnfencedKeepsWriting() {
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            ExecutorFencingTest.withBuilders(runner)
                .withPropertyValues("spring.threads.virtual.enabled=true")
                .withBean("first", TaskDecorator.class, () -> task -> task)
                .withBean("second", TaskDecorator.class, () -> task -> task),
        node -> {
          try (var scheduler =
              node.context.getBean(SimpleAsyncTaskSchedulerBuilder.class).build()) {
            var ran = new CompletableFuture<Boolean>();
            var written = ran.thenRun(() -> node.write("periodic")); // inside that run
            Supplier<Future<?>> start =
                () ->
                    scheduler.scheduleWithFixedDelay(() -> ran.complete(true), Duration.ofDays(1));
            node.job(
                () -> {
                  node.takeOver();
                  Future<?> schedule = Fencing.callUnfenced(start);
                  written.join();
                  schedule.cancel(false);
                });
            node.assertNotes("periodic");
          }
        });
  }

  @Test
  void vacuumInRequiredModeNeedsTheJobsThreadOrTheDecorator() {
    Node.run(
        true,
        Database.POSTGRES.url(),
        () -> Node.hikari(Database.POSTGRES.url(), 4),
        runner -> ExecutorFencingTest.required(ExecutorFencingTest.withBuilders(runner)),
        node -> {
          var builder = node.context.getBean(ThreadPoolTaskExecutorBuilder.class);
          var plain = builder.build();
          var decorated = builder.taskDecorator(Fencing.taskDecorator()).build();
          plain.initialize();
          decorated.initialize();
          Runnable vacuum = () -> node.jdbc.execute("VACUUM note");
          node.job(
              () -> {
                vacuum.run();
                CompletableFuture.runAsync(vacuum, decorated).join();
                Throwable refusal =
                    CompletableFuture.runAsync(vacuum, plain).handle((none, e) -> e).join();
                assertTrue(String.valueOf(refusal).contains("cannot fence"), "" + refusal);
              });
          plain.shutdown();
          decorated.shutdown();
        });
  }
}
