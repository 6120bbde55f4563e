package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.UnavailableException;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.util.TestPropertyValues;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** An idle application gave up on the service after five seconds, and so dropped its jobs. */
@Tag("full")
class OutageTest {
  private final TestDatabase database = TestDatabase.create();
  private final TestServer server = TestServer.start();
  private final TestRelay toDatabase;
  private final TestRelay toService;
  private final List<AnnotationConfigApplicationContext> replicas = new ArrayList<>();
  private Duration poolTimeout = Duration.ofSeconds(30);

  static class NightlyJobs {
    private final JdbcTemplate jdbc;

    NightlyJobs(DataSource dataSource) {
      jdbc = new JdbcTemplate(dataSource);
    }

    @SchedulerLock(name = "warm-up")
    public void warmUp() {
      jdbc.execute("SELECT 1");
    }

    @SchedulerLock(name = "billing", lockAtLeastFor = "10m")
    public void billing() {
      record("billing");
    }

    @SchedulerLock(name = "export", lockAtLeastFor = "10m")
    public void export() {
      record("export");
    }

    @SchedulerLock(name = "report", lockAtLeastFor = "10m", lockAtMostFor = "1h")
    public void report() {
      record("report");
    }

    @SchedulerLock(name = "alert", lockAtLeastFor = "10m")
    public void alert(Runnable send) {
      send.run();
    }

    private void record(String job) {
      jdbc.update("INSERT INTO audit VALUES (?)", job + " " + UUID.randomUUID());
    }
  }

  OutageTest() throws Exception {
    toDatabase = new TestRelay(database.address());
    toService = new TestRelay(server.address());
    database.execute(PostgresGate.installSql());
    database.execute(
        "CREATE TABLE shedlock (name text PRIMARY KEY, lock_until timestamp,"
            + " locked_at timestamp, locked_by text)");
  }

  @AfterEach
  void close() throws Exception {
    try (database;
        server;
        toDatabase;
        toService) {
      replicas.forEach(AnnotationConfigApplicationContext::close);
    }
  }

  @ParameterizedTest
  @CsvSource({"jdbc, database", "holdfast, database", "holdfast, service"})
  void twoIdleReplicasRunEachJobOnce(String provider, String stopped) throws Exception {
    start(provider).getBean(NightlyJobs.class).warmUp();
    start(provider).getBean(NightlyJobs.class).warmUp();
    until("the sessions to end", () -> !server.hasSession("replica"));
    Thread.sleep(1000); // HikariCP does not check a connection that has just been used

    if (stopped.equals("service")) {
      toService.cut();
      server.stop();
    } else {
      toDatabase.cut();
    }
    List<CompletableFuture<Void>> runs = new ArrayList<>();
    for (var replica : replicas) {
      NightlyJobs jobs = replica.getBean(NightlyJobs.class);
      for (Runnable job : List.<Runnable>of(jobs::billing, jobs::export, jobs::report)) {
        runs.add(replica.getBean(ThreadPoolTaskScheduler.class).submitCompletable(job));
      }
    }
    Thread.sleep(10_000);
    if (stopped.equals("service")) {
      server.startAgain();
    }
    toService.forwardTo(server.address());
    toDatabase.forwardTo(database.address());

    runs.forEach(CompletableFuture::join);
    assertThat(database.takeAudit())
        .map(entry -> entry.substring(0, entry.indexOf(' ')))
        .containsExactly("billing", "export", "report");
  }

  /** The starter arms its gate for all jobs, including those that use no database. */
  @Test
  void aJobStartsAfterThePoolHasTimedOut() throws Exception {
    poolTimeout = Duration.ofSeconds(5); // the lock is released before that
    NightlyJobs jobs = start("holdfast").getBean(NightlyJobs.class);
    jobs.warmUp();
    Thread.sleep(1000); // HikariCP does not check a connection that has just been used
    toDatabase.cut();
    AtomicInteger alerts = new AtomicInteger();
    jobs.alert(alerts::incrementAndGet);
    assertThat(alerts).hasValue(1);
    jobs.alert(alerts::incrementAndGet);
    assertThat(alerts).hasValue(1);
  }

  /** The pool fails before or after the lock is released, and before or after the wait ends. */
  @ParameterizedTest
  @CsvSource({"1, 2", "5, 2", "5, 3600"})
  void theGateBeanLetsWorkStartWhileTheDatabaseIsDown(int poolSeconds, int waitSeconds)
      throws Exception {
    poolTimeout = Duration.ofSeconds(poolSeconds);
    var replica = start("holdfast");
    replica.getBean(NightlyJobs.class).warmUp();
    Thread.sleep(1000); // HikariCP does not check a connection that has just been used
    toDatabase.cut();
    Gate gate = replica.getBean(Gate.class);
    var options = LockOptions.waitAtMost(Duration.ofSeconds(waitSeconds)).arm(gate);
    HoldfastClient client = replica.getBean(HoldfastClient.class);
    assertThat(client.withLock("alert", options, Grant::tokenNumber)).isPositive();
  }

  @Test
  void aShutdownEndsTheWaitForTheService() {
    var replica = start("holdfast");
    toService.cut();
    var scheduler = replica.getBean(ThreadPoolTaskScheduler.class);
    var run = scheduler.submitCompletable(replica.getBean(NightlyJobs.class)::billing);
    until("the job to wait", () -> toService.connections() > 0);
    // A job that kept waiting would run when the service returns.
    var restart =
        CompletableFuture.runAsync(
            () -> toService.forwardTo(server.address()),
            CompletableFuture.delayedExecutor(25, TimeUnit.SECONDS));
    replica.close();
    restart.cancel(false);
    assertThatThrownBy(run::join).hasCauseInstanceOf(UnavailableException.class);
  }

  @Test
  void theGateBeanReleasesItsLockWhileThePoolIsStuck() throws Exception {
    var replica = start("holdfast");
    HoldfastClient client = replica.getBean(HoldfastClient.class);
    HikariDataSource pool = replica.getBean(HikariDataSource.class);
    var options = LockOptions.waitAtMost(Duration.ofHours(1)).arm(replica.getBean(Gate.class));
    CompletableFuture<Long> waiter;
    long rival;
    try (Connection first = pool.getConnection();
        Connection second = pool.getConnection()) {
      waiter =
          replica
              .getBean(ThreadPoolTaskScheduler.class)
              .submitCompletable(() -> client.withLock("order", options, Grant::tokenNumber));
      until("a waiter", () -> pool.getHikariPoolMXBean().getThreadsAwaitingConnection() == 1);
      rival = client.withLock("order", LockOptions.defaults(), Grant::tokenNumber);
    }
    assertThat(waiter.join()).isGreaterThan(rival);
    assertThat(pool.getHikariPoolMXBean().getActiveConnections()).isZero();
  }

  private AnnotationConfigApplicationContext start(String provider) {
    var context = new AnnotationConfigApplicationContext();
    replicas.add(context);
    TestPropertyValues.of(
            "holdfast.server=" + toService.address(),
            "holdfast.label=replica",
            "holdfast.shedlock.prefix=")
        .applyTo(context);
    context.registerBean(HikariDataSource.class, this::newPool);
    context.registerBean(ThreadPoolTaskScheduler.class, () -> new ThreadPoolTaskScheduler());
    context.register(StarterTest.Locking.class, NightlyJobs.class);
    if (provider.equals("jdbc")) {
      context.registerBean(
          LockProvider.class,
          () -> new JdbcTemplateLockProvider(context.getBean(DataSource.class)));
    } else {
      context.register(HoldfastAutoConfiguration.class);
    }
    context.refresh();
    return context;
  }

  private HikariDataSource newPool() {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(database.jdbcUrlThrough(toDatabase));
    pool.setMaximumPoolSize(2);
    pool.setConnectionTimeout(poolTimeout.toMillis());
    return pool;
  }
}
