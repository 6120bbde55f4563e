package holdfast.boottest;

import static holdfast.boottest.ExecutorFencingTest.assertFenced;
import static holdfast.boottest.ExecutorFencingTest.withBuilders;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import holdfast.boottest.Node.Database;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.task.ThreadPoolTaskExecutorBuilder;
import org.springframework.core.task.support.TaskExecutorAdapter;
import org.springframework.scheduling.concurrent.ConcurrentTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** Spring's executors with the application's code behind their decorators. */
@Tag("full")
class CustomExecutorsTest {
  private static final ThreadLocal<String> TENANT = new ThreadLocal<>();

  record TenantTask(String tenant, CompletableFuture<String> ranAs) implements Runnable {
    @Override
    public void run() {
      ranAs.complete(TENANT.get());
    }
  }

  @SuppressWarnings("serial")
  static class TenantPool extends ThreadPoolTaskExecutor {
    @Override
    protected void beforeExecute(Thread thread, Runnable task) {
      super.beforeExecute(thread, task);
      selectTenant(task);
    }
  }

  private static void selectTenant(Runnable task) {
    TENANT.set(task instanceof TenantTask own ? own.tenant() : "default");
  }

  private static void assertSelectsTenant(Executor executor) {
    var task = new TenantTask("north", new CompletableFuture<>());
    executor.execute(task);
    assertEquals("north", task.ranAs().join());
  }

  @ParameterizedTest
  @ValueSource(strings = {"subclass", "concurrent", "adapter"})
  void executorSeesTheClassOfARequestsTask(String name) {
    Executor own =
        task -> {
          Runnable asTenant =
              () -> {
                selectTenant(task);
                task.run();
              };
          new Thread(asTenant).start();
        };
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean("subclass", TenantPool.class)
                .withBean("concurrent", Executor.class, () -> new ConcurrentTaskExecutor(own))
                .withBean("adapter", Executor.class, () -> new TaskExecutorAdapter(own)),
        node -> {
          Executor executor = node.context.getBean(name, Executor.class);
          assertSelectsTenant(executor);
          assertFenced(node, executor);
        });
  }

  @Test
  void localPoolFromBootsBuilderSeesTheClassToo() {
    Node.onBoth(
        Database.POSTGRES,
        runner -> withBuilders(runner),
        node -> {
          var builder = node.context.getBean(ThreadPoolTaskExecutorBuilder.class);
          var pool = builder.configure(new TenantPool());
          pool.initialize();
          assertSelectsTenant(pool);
          pool.shutdown();
        });
  }

  /** It answers like a mock in an application's tests. */
  @SuppressWarnings({"serial", "NullAway"})
  static class WithoutPool extends ThreadPoolTaskExecutor {
    @Override
    public ThreadPoolExecutor getThreadPoolExecutor() {
      return null;
    }
  }

  @Test
  void executorWithoutAPoolStarts() {
    StarterTest.RUNNER
        .withBean(WithoutPool.class)
        .run(context -> assertNull(context.getStartupFailure()));
  }
}
