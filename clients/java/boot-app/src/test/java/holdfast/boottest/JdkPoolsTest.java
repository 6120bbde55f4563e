package holdfast.boottest;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;

/** Beans that are the JDK's own pools. They get a proxy, and a job's tasks get wrappers. */
@ExtendWith(OutputCaptureExtension.class)
class JdkPoolsTest {
  private final CompletableFuture<Boolean> resume = new CompletableFuture<>();

  record Mail(String address) implements Runnable {
    @Override
    public void run() {}
  }

  @SuppressWarnings("serial")
  static class OwnQueue extends LinkedBlockingQueue<Runnable> {}

  @AfterEach
  void freeWorker() {
    resume.complete(true);
  }

  static Stream<ExecutorService> pools() {
    return Stream.of(
        Executors.newFixedThreadPool(2),
        Executors.newScheduledThreadPool(1),
        Executors.newWorkStealingPool(2));
  }

  // The proxy passed the protected newTaskFor on by reflection, which the JDK forbids.
  @ParameterizedTest
  @MethodSource("pools")
  void completionServiceWorksAndIsFenced(ExecutorService pool) {
    onPool(
        pool,
        (node, bean) -> {
          var service = new ExecutorCompletionService<Integer>(bean);
          assertEquals(7, assertDoesNotThrow(() -> service.submit(() -> 7).get()));
          ExecutorFencingTest.assertFenced(
              node, task -> assertDoesNotThrow(() -> service.submit(task, 0).get()));
        });
  }

  // The handler got a wrapper, and so saved no mail.
  @Test
  void rejectionHandlerSeesTheJobsOwnTask() {
    List<Runnable> rejected = new ArrayList<>();
    RejectedExecutionHandler saving = (task, pool) -> rejected.add(task);
    onPool(
        busyPool(new ArrayBlockingQueue<>(1), saving),
        (node, bean) -> {
          node.job(() -> mails("queued", "rejected").forEach(bean::execute));
          assertEquals(mails("rejected"), rejected);
          assertSame(saving, ((ThreadPoolExecutor) bean).getRejectedExecutionHandler());
        });
  }

  @Test
  void taskThatTheHandlerQueuesStaysFenced() {
    RejectedExecutionHandler blocking =
        (task, pool) -> {
          resume.complete(true);
          assertDoesNotThrow(() -> pool.getQueue().put(task));
        };
    onPool(
        busyPool(new ArrayBlockingQueue<>(1), blocking),
        (node, bean) ->
            node.job(
                () -> {
                  node.takeOver();
                  bean.execute(new Mail("queued"));
                  node.stale(CompletableFuture.runAsync(() -> node.write("late"), bean)::join);
                }));
  }

  // The queue held wrappers, so a removed task still ran, and unsent mail was not recognized.
  @Test
  void queuedTasksAreFoundAndReturned(CapturedOutput log) {
    onPool(
        busyPool(new LinkedBlockingQueue<>(), new ThreadPoolExecutor.AbortPolicy()),
        (node, bean) -> {
          var pool = (ThreadPoolExecutor) bean;
          node.job(() -> mails("a", "b", "c", "d", "e", "f").forEach(pool::execute));
          assertTrue(pool.remove(new Mail("b")));

          BlockingQueue<Runnable> queue = pool.getQueue();
          assertTrue(queue.remove(new Mail("c")));
          assertTrue(queue.removeIf(new Mail("d")::equals));
          assertEquals(mails("a", "e", "f"), queue.stream().toList());
          List<Runnable> drained = new ArrayList<>();
          queue.drainTo(drained, 1);
          assertEquals(mails("a"), drained);
          assertEquals(new Mail("e"), queue.poll());
          assertEquals(mails("f"), pool.shutdownNow());
          assertThat(log).contains("queues a job's tasks in wrappers");
        });
  }

  static Stream<ExecutorService> poolsWithUnknownReaders() {
    return Stream.of(
        new ThreadPoolExecutor(1, 1, 0, TimeUnit.SECONDS, new OwnQueue()),
        Executors.unconfigurableExecutorService(Executors.newFixedThreadPool(1)));
  }

  // Code that the starter cannot reach got a wrapper in silence.
  @ParameterizedTest
  @MethodSource("poolsWithUnknownReaders")
  void taskThatCannotBeUnwrappedIsRefused(ExecutorService pool) {
    onPool(
        pool,
        (node, bean) -> {
          bean.execute(new Mail("without a job"));
          node.job(
              () -> LedgerFixture.assertInvalid("task::run", () -> bean.execute(new Mail("a"))));
          ExecutorFencingTest.assertFenced(node, bean);
        });
  }

  // The transaction that carries the token undid the rows that the driver's autocommit would keep.
  @Test
  void failedBatchSaysThatItKeptNoRows(CapturedOutput log) {
    List<Object[]> rows =
        IntStream.rangeClosed(0, 600).mapToObj(i -> new Object[] {"" + i % 600}).toList();
    onPool(
        Executors.newFixedThreadPool(1),
        (node, bean) -> {
          Runnable batch = () -> node.jdbc.batchUpdate("INSERT INTO note VALUES (?)", rows);
          node.job(
              () ->
                  assertThrows(
                      CompletionException.class, CompletableFuture.runAsync(batch, bean)::join));
          node.assertNotes();
          assertThat(log).contains("none of its rows were kept");
        });
  }

  private static List<Mail> mails(String... addresses) {
    return Stream.of(addresses).map(Mail::new).toList();
  }

  /** Returns a pool whose only worker waits for {@link #resume}. */
  private ThreadPoolExecutor busyPool(
      BlockingQueue<Runnable> queue, RejectedExecutionHandler handler) {
    var pool = new ThreadPoolExecutor(1, 1, 0, TimeUnit.SECONDS, queue, handler);
    pool.execute(resume::join);
    return pool;
  }

  private void onPool(ExecutorService pool, BiConsumer<Node, ExecutorService> scenario) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 4),
        runner -> runner.withBean(ExecutorService.class, () -> pool),
        node -> {
          try {
            scenario.accept(node, node.context.getBean(ExecutorService.class));
          } finally {
            freeWorker(); // closing the context may wait for it
          }
        });
  }
}
