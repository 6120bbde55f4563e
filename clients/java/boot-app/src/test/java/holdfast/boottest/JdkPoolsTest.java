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
import java.util.concurrent.FutureTask;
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
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;

/** Beans that are the JDK's own pools. They get a proxy, and a job's tasks get wrappers. */
@ExtendWith(OutputCaptureExtension.class)
class JdkPoolsTest {
  private static final String WARNING = "queues a job's tasks in wrappers";

  private final CompletableFuture<Boolean> resume = new CompletableFuture<>();

  record Mail(String address) implements Runnable {
    @Override
    public void run() {}
  }

  /** Two of these are equal if they have the same work. */
  record OwnTask(Runnable work) implements Runnable {
    @Override
    public void run() {
      work.run();
    }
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
        Executors.newWorkStealingPool(2),
        Executors.newVirtualThreadPerTaskExecutor());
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
  void queuedTasksAreFoundAndReturned() {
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
        });
  }

  // The pool unwrapped every task that it handed out, so another thread ran it without a token.
  @ParameterizedTest
  @ValueSource(strings = {"handler", "poll", "drainTo", "shutdownNow"})
  void futureThatLeavesThePoolStaysFenced(String exit) {
    List<Runnable> left = new ArrayList<>();
    onPool(
        busyPool(new ArrayBlockingQueue<>(1), (task, pool) -> left.add(task)),
        (node, bean) ->
            node.job(
                () -> {
                  var pool = (ThreadPoolExecutor) bean;
                  var late = CompletableFuture.runAsync(() -> node.write("late"), pool);
                  switch (exit) {
                    case "poll" -> left.add(pool.getQueue().poll());
                    case "drainTo" -> pool.getQueue().drainTo(left);
                    case "shutdownNow" -> left.addAll(pool.shutdownNow());
                    default -> late = CompletableFuture.runAsync(() -> node.write("late"), pool);
                  }
                  node.takeOver();
                  Threads.asRequest(left.get(0));
                  node.stale(late::join);
                }));
  }

  // Only the submitting thread's locks were passed on, and a timer that retries has none.
  @ParameterizedTest
  @ValueSource(strings = {"execute", "submit", "put"})
  void rejectedTaskIsFencedWhenAnotherThreadSubmitsItAgain(String entrance) {
    List<Runnable> rejected = new ArrayList<>();
    onPool(
        busyPool(new ArrayBlockingQueue<>(1), (task, pool) -> rejected.add(task)),
        (node, bean) -> {
          var pool = (ThreadPoolExecutor) bean;
          Runnable work = () -> node.write("unrelated");
          node.job(
              () -> {
                pool.execute(new Mail("queued"));
                pool.execute(new OwnTask(work));
                pool.getQueue().clear();
                node.takeOver();
              });
          pool.execute(new OwnTask(work)); // it is equal, but it is not the job's
          pool.getQueue().remove().run();
          node.assertNotes("unrelated");
          node.outside.update("DELETE FROM note");

          Runnable task = rejected.get(0);
          switch (entrance) {
            case "execute" -> pool.execute(task);
            case "submit" -> assertThat(pool.submit(task)).isNotDone();
            default -> assertDoesNotThrow(() -> pool.getQueue().put(task));
          }
          var done = new FutureTask<>(() -> true);
          resume.complete(true);
          assertDoesNotThrow(() -> pool.getQueue().put(done));
          assertDoesNotThrow(() -> done.get());
          node.assertNotes();
        });
  }

  // A lambda stays in its wrapper, which does not equal it.
  @Test
  void queuedLambdaIsFound() {
    onPool(
        busyPool(new LinkedBlockingQueue<>(), new ThreadPoolExecutor.AbortPolicy()),
        (node, bean) -> {
          var pool = (ThreadPoolExecutor) bean;
          Runnable task = () -> {};
          node.job(() -> pool.execute(task));
          assertTrue(pool.getQueue().contains(task));
          assertTrue(pool.remove(task));
        });
  }

  // The view emptied the queue into a list of its own before the target refused a task.
  @Test
  void tasksThatDoNotFitTheTargetStayQueued() {
    onPool(
        busyPool(new LinkedBlockingQueue<>(), new ThreadPoolExecutor.AbortPolicy()),
        (node, bean) -> {
          node.job(() -> mails("a", "b", "c").forEach(bean::execute));
          BlockingQueue<Runnable> queue = ((ThreadPoolExecutor) bean).getQueue();
          assertThrows(
              IllegalStateException.class, () -> queue.drainTo(new ArrayBlockingQueue<>(1)));
          assertEquals(mails("b", "c"), List.copyOf(queue));
          queue.clear();
          assertEquals(0, queue.size());
        });
  }

  // Until a job had called execute, getQueue returned the pool's own queue.
  @Test
  void jobThatOnlyUsesTheQueueIsFenced() {
    var pool = new ThreadPoolExecutor(1, 1, 0, TimeUnit.SECONDS, new LinkedBlockingQueue<>());
    pool.prestartCoreThread();
    onPool(
        pool,
        (node, bean) ->
            ExecutorFencingTest.assertFenced(
                node, task -> ((ThreadPoolExecutor) bean).getQueue().add(task)));
  }

  // Every task of the application's class caused the warning, even if nothing could see the queue.
  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void warningAboutWrappersNeedsEvidence(boolean ownHandler, CapturedOutput log) {
    for (boolean evidence : List.of(false, true)) {
      onPool(
          Executors.newFixedThreadPool(1),
          (node, bean) -> {
            var pool = (ThreadPoolExecutor) bean;
            if (evidence && ownHandler) {
              pool.setRejectedExecutionHandler((task, full) -> {});
            } else if (evidence) {
              assertThat(pool.getQueue()).isInstanceOf(LinkedBlockingQueue.class);
            }
            node.job(() -> pool.execute(new Mail("a")));
            assertEquals(evidence, log.getAll().contains(WARNING));
          });
    }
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
