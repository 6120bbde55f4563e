package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestLocks;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.slf4j.bridge.SLF4JBridgeHandler;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A small application under ShedLock's JDBC provider or under the starter. */
final class Node {
  /** A database with a gate, and the tables note and shedlock. */
  enum Database {
    POSTGRES,
    MYSQL;

    private static final Map<Database, String> SHARED = new ConcurrentHashMap<>();

    String url() {
      return SHARED.computeIfAbsent(this, Database::create);
    }

    String create() {
      String url =
          this == POSTGRES
              ? TestDatabase.create().jdbcUrl()
              : LedgerFixture.url(LedgerFixture.createDatabase());
      JdbcTemplate jdbc = direct(url);
      if (this == POSTGRES) {
        jdbc.execute(PostgresGate.installSql());
      } else {
        jdbc.batchUpdate(MySqlGate.installSql().toArray(String[]::new));
      }
      jdbc.execute("CREATE TABLE IF NOT EXISTS note (body varchar(50) PRIMARY KEY)");
      jdbc.execute(
          "CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp(3) NOT NULL,"
              + " locked_at timestamp(3) NOT NULL, locked_by varchar(255) NOT NULL)");
      return url;
    }
  }

  final ApplicationContext context;
  final boolean holdfast;
  final JdbcTemplate jdbc;
  final JdbcTemplate outside;
  final String lock = TestServer.uniqueName();

  private Node(ApplicationContext context, boolean holdfast, String url) {
    this.context = context;
    this.holdfast = holdfast;
    jdbc = new JdbcTemplate(context.getBean(DataSource.class));
    outside = direct(url);
  }

  /** Runs a scenario under each provider, with an empty table note. */
  static void onBoth(Database database, ThrowingConsumer<Node> scenario) {
    onBoth(database, runner -> runner, scenario);
  }

  static void onBoth(
      Database database,
      UnaryOperator<ApplicationContextRunner> setUp,
      ThrowingConsumer<Node> scenario) {
    onBoth(database.url(), () -> hikari(database.url(), 10), setUp, scenario);
  }

  static void onBoth(
      String url,
      Supplier<DataSource> pool,
      UnaryOperator<ApplicationContextRunner> setUp,
      ThrowingConsumer<Node> scenario) {
    for (boolean holdfast : List.of(false, true)) {
      run(holdfast, url, pool, setUp, scenario);
    }
  }

  static void run(
      boolean holdfast,
      String url,
      Supplier<DataSource> pool,
      UnaryOperator<ApplicationContextRunner> setUp,
      ThrowingConsumer<Node> scenario) {
    // Tests read the log, and an application that an earlier test has closed removes this bridge.
    if (!SLF4JBridgeHandler.isInstalled()) {
      SLF4JBridgeHandler.install();
    }
    direct(url).execute("DELETE FROM note");
    // With this TTL no renewal is due, so only the database can know of a successor.
    var runner =
        StarterTest.RUNNER
            .withPropertyValues("holdfast.enabled=" + holdfast, "holdfast.ttl=12h")
            .withBean("pool", DataSource.class, pool, bean -> bean.setPrimary(true));
    if (!holdfast) {
      runner = runner.withUserConfiguration(ComparisonTest.OldProvider.class);
    }
    setUp.apply(runner).run(context -> scenario.accept(new Node(context, holdfast, url)));
  }

  /** Runs a scenario on two nodes that have the starter. */
  static void onTwo(
      String url,
      Supplier<DataSource> first,
      Supplier<DataSource> second,
      BiConsumer<Node, Node> scenario) {
    UnaryOperator<ApplicationContextRunner> plain = UnaryOperator.identity();
    run(
        true,
        url,
        second,
        plain,
        other -> run(true, url, first, plain, node -> scenario.accept(node, other)));
  }

  static HikariDataSource hikari(String url, int size) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMinimumIdle(0);
    pool.setMaximumPoolSize(size);
    return pool;
  }

  static JdbcTemplate direct(String url) {
    return new JdbcTemplate(new DriverManagerDataSource(url));
  }

  static LockConfiguration limits(String name, Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), name, atMost, atLeast);
  }

  /** Makes the thread's job outlast its lockAtMostFor, and lose its lock. */
  static void overrun() {
    LockExtender.extendActiveLock(Duration.ZERO, Duration.ZERO);
    assertTrue(
        Grant.allCurrent().isEmpty() || !Grant.allCurrent().stream().allMatch(Grant::isHeld));
  }

  LockProvider provider() {
    return context.getBean(LockProvider.class);
  }

  /** Takes a lock that nobody unlocks. */
  static void leaveToExpire(LockProvider provider, String name, Duration limit) {
    assertTrue(provider.lock(limits(name, limit, Duration.ZERO)).isPresent());
  }

  void job(Runnable body) {
    job(lock, body);
  }

  /** Waits for the lock, and runs the job under it. */
  void job(String name, Runnable body) {
    var ran = new AtomicBoolean();
    Runnable task =
        () -> {
          ran.set(true);
          body.run();
        };
    TestServer.until(
        "the lock",
        () -> {
          new DefaultLockingTaskExecutor(provider())
              .executeWithLock(task, limits(name, Duration.ofMinutes(30), Duration.ZERO));
          return ran.get();
        });
  }

  /** Ends the lock unknown to its holder, and runs a successor that does nothing. */
  void takeOver() {
    if (holdfast) {
      try {
        String token = context.getBean(HoldfastClient.class).inspect(lock).holders().get(0).token();
        TestLocks.cli("lock", "revoke", lock, "--now", "--token", token);
      } catch (InterruptedException e) {
        throw new AssertionError(e);
      }
    } else {
      outside.update("UPDATE shedlock SET lock_until = '2000-01-01' WHERE name = ?", lock);
    }
    nextRun();
  }

  void nextRun() {
    Threads.onAnotherThread(() -> job(() -> {}));
  }

  /** Takes the lock as a program that is no job, arms the gate, and releases it. */
  void holdBriefly() {
    HoldfastClient client = context.getBean(HoldfastClient.class);
    LockOptions options = LockOptions.waitForever().arm(context.getBean(Gate.class));
    Threads.asRequest(
        () -> assertDoesNotThrow(() -> client.runWithLock(lock, options, grant -> write("brief"))));
    outside.update("DELETE FROM note WHERE body = 'brief'");
  }

  /** Runs work that only the control lets through. */
  void stale(Runnable work) {
    if (holdfast) {
      ComparisonTest.assertStale(work);
    } else {
      work.run();
    }
  }

  void write(String note) {
    jdbc.update(LedgerFixture.insert(note));
  }

  void transact(Runnable work) {
    new TransactionTemplate(new JdbcTransactionManager(jdbc.getDataSource()))
        .executeWithoutResult(status -> work.run());
  }

  int count() {
    return jdbc.queryForObject("SELECT count(*) FROM note", Integer.class);
  }

  void assertNotes(String... expected) {
    assertEquals(
        List.of(expected),
        LedgerFixture.notes(outside),
        holdfast ? "with Holdfast" : "with the JDBC provider");
  }

  /** Like {@link #assertNotes}, but the control also has the note "late". */
  void assertNotesUnlessLate(String... expected) {
    assertEquals(holdfast ? 0 : 1, outside.update("DELETE FROM note WHERE body = 'late'"));
    assertNotes(expected);
  }
}
