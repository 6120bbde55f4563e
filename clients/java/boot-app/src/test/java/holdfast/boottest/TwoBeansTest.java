package holdfast.boottest;

import static holdfast.boottest.Shop.LOCK;
import static holdfast.boottest.Shop.assertMentions;
import static holdfast.boottest.Shop.assertRefused;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.jdbc.PostgresGate;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.spring.FencedTransactions;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The guide's first configuration, in a Boot application that each test starts and stops. */
class TwoBeansTest {
  private final TestDatabase database = TestDatabase.guardedBy(LOCK);
  private ConfigurableApplicationContext context;
  private JdbcTemplate jdbc;
  private Jobs jobs;

  @Configuration
  @EnableAutoConfiguration
  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "30m", order = 0)
  static class Locking {
    @Bean
    FencedTransactions fencing(DataSource dataSource) {
      return new FencedTransactions(
          new PostgresGate(dataSource).withIdleLimit(Duration.ofMinutes(5)));
    }

    @Bean
    LockProvider lockProvider(FencedTransactions fencing) {
      var settings =
          HoldfastClient.builder()
              .environment(TestServer.shared().environment())
              .ttl(Duration.ofHours(1))
              .closeTimeout(TestServer.PATIENCE);
      return new HoldfastLockProvider(settings, name -> List.of(fencing.gate()));
    }
  }

  @Configuration
  static class TwoManagers {
    @Bean
    PlatformTransactionManager transactionManager(DataSource dataSource) {
      return new JdbcTransactionManager(dataSource);
    }

    @Bean
    JdbcTransactionManager reportManager() {
      return new JdbcTransactionManager(new DriverManagerDataSource(Shop.DATABASE.jdbcUrl()));
    }
  }

  @AfterEach
  void stop() {
    context.close();
    database.close();
  }

  @Test
  void jobsAreFencedAndTheClientEndsWithTheContext() {
    start(List.of());
    jobs.lockedAndTransactional(() -> annotate("fenced;"));
    Runnable late =
        () -> {
          audit("late");
          supersede();
        };
    assertRefused("stale", () -> jobs.lockedAndTransactional(late));
    assertEquals("fenced;", database.note());
    assertEquals(List.of(), database.takeAudit());

    LockProvider provider = context.getBean(LockProvider.class);
    context.close();
    var error = assertThrows(InvalidException.class, () -> provider.lock(limits(LOCK, 0)));
    assertMentions("the client is closed", error);
  }

  @Test
  void innerTransactionsOfTheGatesManagerAreFenced() {
    start(List.of(TwoManagers.class));
    Runnable body =
        () -> {
          audit("outer");
          transact(PROPAGATION_REQUIRES_NEW, () -> annotate("new;"));
          assertThrows(
              DuplicateKeyException.class,
              () -> transact(PROPAGATION_NESTED, () -> audit("outer")));
          transact(PROPAGATION_NESTED, () -> annotate("nested;"));
        };
    jobs.locked(() -> transact(PROPAGATION_REQUIRED, body));
    assertEquals("new;nested;", database.note());
    assertEquals(List.of("outer"), database.takeAudit());

    for (int propagation : List.of(PROPAGATION_REQUIRES_NEW, PROPAGATION_NESTED)) {
      Runnable late =
          () -> {
            audit("late");
            supersede();
            transact(propagation, () -> annotate("late;"));
          };
      assertRefused("stale", () -> jobs.locked(() -> transact(PROPAGATION_REQUIRED, late)));
    }
    assertEquals("new;nested;", database.note());
    assertEquals(List.of(), database.takeAudit());
    assertManagerOfAnotherDataSourceIsLeftAlone();
  }

  private void assertManagerOfAnotherDataSourceIsLeftAlone() {
    var manager = context.getBean("reportManager", JdbcTransactionManager.class);
    var reports = new JdbcTemplate(manager.getDataSource());
    Runnable body =
        () -> {
          String show = "SHOW idle_in_transaction_session_timeout";
          assertEquals("0", reports.queryForObject(show, String.class));
          transact(PROPAGATION_REQUIRED, () -> annotate("fenced;"));
        };
    jobs.locked(() -> new TransactionTemplate(manager).executeWithoutResult(status -> body.run()));
    assertEquals("new;nested;fenced;", database.note());
  }

  @Test
  void failedJobWithAnOddNameKeepsItsMinimum() {
    String name = "Jobs.r\u00e9sum\u00e9 'a\\b\" ?;%$1 @#{x} \ud83d\udd12" + System.nanoTime();
    database.install("--table", "audit", "--lock", name);
    start(List.of());
    var executor = new DefaultLockingTaskExecutor(context.getBean(LockProvider.class));
    Runnable failing =
        () -> {
          transact(PROPAGATION_REQUIRED, () -> audit("first"));
          throw new ArithmeticException();
        };
    assertThrows(
        ArithmeticException.class, () -> executor.executeWithLock(failing, limits(name, 20)));
    executor.executeWithLock(failing, limits(name, 20));
    assertEquals(List.of("first"), database.execute("TABLE audit"));
  }

  // Spring lets a job on a platform thread finish, but stops the application under a virtual one.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void shutdownLetsAJobCommit(boolean virtualThreads) {
    start(
        List.of(),
        "spring.threads.virtual.enabled=" + virtualThreads,
        "spring.main.lazy-initialization=false");
    AtomicBoolean stopping = new AtomicBoolean();
    context.addApplicationListener(event -> stopping.set(true));
    CompletableFuture<Grant> started = new CompletableFuture<>();
    CompletableFuture<Boolean> committed = new CompletableFuture<>();
    boolean abandoned = virtualThreads && Runtime.version().feature() >= 21;
    LockProvider provider = context.getBean(LockProvider.class);
    Runnable body =
        () -> {
          Grant grant = Grant.current(LOCK);
          annotate("job;");
          started.complete(grant);
          TestServer.until("the shutdown", () -> abandoned ? isClosing(provider) : stopping.get());
          assertTrue(isTaken());
        };
    Runnable job =
        () -> {
          try {
            jobs.lockedAndTransactional(body);
            committed.complete(true);
          } catch (LockLostException e) {
            committed.complete(false);
          } catch (RuntimeException | Error e) {
            started.completeExceptionally(e);
            committed.completeExceptionally(e);
          }
        };
    var unused = context.getBean(TaskScheduler.class).schedule(job, Instant.now());
    started.join();
    context.close();
    assertTrue(committed.join());
    assertEquals("job;", database.note());
    assertFalse(isTaken());
  }

  /** Asks on another thread, because a lock cannot be taken inside a transaction. */
  private static boolean isClosing(LockProvider provider) {
    return CompletableFuture.supplyAsync(() -> provider.lock(limits(LOCK, 0)))
        .handle((lock, error) -> error != null)
        .join();
  }

  private void start(List<Class<?>> configurations, String... properties) {
    context =
        new SpringApplicationBuilder(Locking.class, Jobs.class)
            .sources(configurations.toArray(Class<?>[]::new))
            .properties(
                "spring.datasource.url=" + database.jdbcUrl(), "spring.main.banner-mode=off")
            .properties("spring.datasource.hikari.maximum-pool-size=2")
            .properties("spring.lifecycle.timeout-per-shutdown-phase=2m")
            .properties(
                "spring.profiles.active=shop",
                "holdfast.enabled=false",
                "spring.main.lazy-initialization=true")
            .properties(properties)
            .run();
    jdbc = context.getBean(JdbcTemplate.class);
    jobs = context.getBean(Jobs.class);
  }

  private void transact(int propagation, Runnable body) {
    var manager = context.getBean("transactionManager", PlatformTransactionManager.class);
    var transactions = new TransactionTemplate(manager);
    transactions.setPropagationBehavior(propagation);
    transactions.executeWithoutResult(status -> body.run());
  }

  private void annotate(String text) {
    jdbc.update("UPDATE invoice SET note = note || ?", text);
  }

  private void audit(String entry) {
    jdbc.update("INSERT INTO audit VALUES (?)", entry);
  }

  private void supersede() {
    database.supersede(LOCK, Grant.current(LOCK).token());
  }

  private static boolean isTaken() {
    try (var client =
        HoldfastClient.builder().environment(TestServer.shared().environment()).build()) {
      return !client.inspect(LOCK).holders().isEmpty();
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private static LockConfiguration limits(String name, int minimumMinutes) {
    return new LockConfiguration(
        Instant.now(), name, Duration.ofHours(1), Duration.ofMinutes(minimumMinutes));
  }
}
