package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A lock inside a transaction ended before the commit, so 40 deposits added only about 20. */
@SpringBootTest(
    classes = {
      DepositsTest.Application.class,
      DepositsTest.Teller.class,
      HoldfastAutoConfiguration.class
    },
    properties = {
      "holdfast.ttl=10m",
      "holdfast.shedlock.prefix=",
      "holdfast.shedlock.early-takeover=*/early"
    },
    webEnvironment = SpringBootTest.WebEnvironment.NONE)
class DepositsTest {
  private static final int DEPOSITS = 40;
  private static final LockOptions WAIT = LockOptions.waitAtMost(TestServer.PATIENCE);

  private final String name = TestServer.uniqueName();

  @Autowired HoldfastClient client;
  @Autowired Gate gate;
  @Autowired LockProvider provider;
  @Autowired Teller teller;
  @Autowired JdbcTemplate jdbc;

  enum Form {
    CALLBACK,
    TRY,
    HANDLE,
    VIEW,
    SET,
    MIXED_SET,
    ELECTION,
    PERIOD,
    ARMED,
    KEY
  }

  @EnableTransactionManagement
  static class Application {
    @Bean
    DataSource dataSource() {
      String url = Node.Database.POSTGRES.create();
      Node.direct(url).execute("CREATE TABLE account (name text PRIMARY KEY, balance int)");
      return Node.hikari(url, 10);
    }

    @Bean
    JdbcTemplate jdbc(DataSource dataSource) {
      return new JdbcTemplate(dataSource);
    }

    @Bean
    JdbcTransactionManager transactionManager(DataSource dataSource) {
      return new JdbcTransactionManager(dataSource);
    }
  }

  static class Teller {
    @Transactional
    public void transact(Runnable work) {
      work.run();
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void transactSeparately(Runnable work) {
      work.run();
    }

    @Transactional(readOnly = true)
    public void read(Runnable work) {
      work.run();
    }
  }

  @DynamicPropertySource
  static void server(DynamicPropertyRegistry properties) {
    properties.add("holdfast.server", TestServer.shared()::address);
  }

  @BeforeEach
  void openAccount() {
    jdbc.update("INSERT INTO account VALUES (?, 0)", name);
  }

  @ParameterizedTest
  @EnumSource
  void lockInsideATransactionIsRefusedBeforeItsWork(Form form) {
    LedgerFixture.assertInvalid(
        "take it outside", () -> teller.transact(() -> locked(form, false, this::deposit)));
    assertEquals(0, balance());
    locked(form, false, () -> teller.transact(this::deposit));
    assertEquals(1, balance());
  }

  @ParameterizedTest
  @EnumSource(names = {"CALLBACK", "VIEW", "SET", "ARMED"})
  void lockAroundTheTransactionAddsEveryDeposit(Form form) throws Exception {
    concurrently(() -> locked(form, false, () -> teller.transact(this::deposit)));
    assertEquals(DEPOSITS, balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"/late", "/early"})
  void jobInsideATransactionKeepsItsLockAndAddsEveryDeposit(String suffix) throws Exception {
    var executor = new DefaultLockingTaskExecutor(provider);
    concurrently(
        () -> {
          var runs = new AtomicInteger();
          Runnable job =
              () -> {
                deposit();
                runs.incrementAndGet();
              };
          Runnable attempt =
              () -> {
                executor.executeWithLock(
                    job, Node.limits(name + suffix, Duration.ofHours(1), Duration.ZERO));
                assertTrue(runs.get() == 0 || isHeld(name + suffix));
              };
          TestServer.until(
              "a turn",
              () -> {
                teller.transact(attempt);
                return runs.get() > 0;
              });
        });
    assertEquals(DEPOSITS, balance());
  }

  @ParameterizedTest
  @EnumSource
  void optOutReleasesBeforeTheCommit(Form form) {
    teller.transact(
        () -> {
          locked(form, true, this::deposit);
          assertFalse(isHeld(name));
        });
    assertEquals(1, balance());
  }

  @ParameterizedTest
  @EnumSource(names = "PERIOD", mode = EnumSource.Mode.EXCLUDE)
  void readOnlyTransactionPasses(Form form) {
    var reads = new AtomicInteger();
    Runnable read = () -> locked(form, false, () -> reads.addAndGet(1 + balance()));
    teller.read(
        () -> {
          read.run();
          read.run();
        });
    assertEquals(2, reads.get());
  }

  @ParameterizedTest
  @EnumSource(names = "PERIOD", mode = EnumSource.Mode.EXCLUDE)
  @Transactional
  void transactionalTestPasses(Form form) {
    locked(form, false, () -> teller.transact(this::deposit));
    locked(form, false, () -> teller.transact(this::deposit));
    assertEquals(2, balance());
  }

  @Test
  void sharedLocksPermitsAndReentryPass() {
    Runnable others =
        () ->
            assertDoesNotThrow(
                () -> {
                  client.acquire(name + "/shared", WAIT.shared()).close();
                  client.acquire(name + "/permit", WAIT.limit(2)).close();
                  locked(Form.VIEW, false, this::deposit);
                });
    locked(Form.VIEW, false, () -> teller.transact(others));
    assertEquals(1, balance());
  }

  @Test
  void sharedLockIsKeptUntilTheCommit() {
    LockOptions shared = WAIT.shared();
    teller.transact(
        () -> {
          for (LockOptions options : List.of(shared, shared.arm(gate), shared.arm(gate))) {
            assertDoesNotThrow(() -> client.runWithLock(name, options, Grant::check));
            assertTrue(isHeld(name));
          }
          deposit();
        });
    assertFalse(isHeld(name));
    assertEquals(1, balance());
  }

  @Test
  void callbackAfterTheCommitMayLockButNotInsideItsOwnTransaction() {
    var callback =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            locked(Form.CALLBACK, false, () -> teller.transactSeparately(() -> deposit()));
            Runnable inside = () -> locked(Form.CALLBACK, false, () -> deposit());
            LedgerFixture.assertInvalid(
                "releaseBeforeCommit", () -> teller.transactSeparately(inside));
          }
        };
    teller.transact(() -> TransactionSynchronizationManager.registerSynchronization(callback));
    assertEquals(1, balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"mode=off", "optional=*"})
  void refusalDoesNotDependOnFencing(String setting) {
    String url = Node.Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 2),
        runner -> runner.withPropertyValues("holdfast.fencing." + setting),
        node -> {
          Lock lock = node.context.getBean(HoldfastClient.class).asLock(name);
          LedgerFixture.assertInvalid("take it outside", () -> node.transact(lock::lock));
        });
  }

  private void locked(Form form, boolean optOut, Runnable work) {
    try {
      hold(form, optOut ? WAIT.releaseBeforeCommit() : WAIT, work);
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private void hold(Form form, LockOptions options, Runnable work) throws InterruptedException {
    LockOptions endless =
        options.isReleaseBeforeCommit()
            ? LockOptions.defaults().releaseBeforeCommit()
            : LockOptions.defaults();
    switch (form) {
      case CALLBACK -> client.runWithLock(name, options, _ -> work.run());
      case TRY -> client.tryWithLock(name, options, _ -> work.run());
      case HANDLE -> runAndRelease(client.acquire(name, options)::close, work);
      case VIEW -> {
        Lock lock = client.asLock(name, endless);
        lock.lock();
        runAndRelease(lock::unlock, work);
      }
      case SET ->
          runAndRelease(client.acquireAll(List.of(name, name + "/2"), options)::close, work);
      case MIXED_SET -> {
        var members =
            Map.of(name, LockOptions.defaults(), name + "/2", LockOptions.defaults().shared());
        runAndRelease(client.acquireAll(members, options)::close, work);
      }
      case ELECTION -> client.campaign(name, endless, _ -> work.run());
      case PERIOD ->
          client.tryWithLock(name, options.oncePer(Duration.ofHours(1)), _ -> work.run());
      case ARMED -> client.runWithLock(name, options.arm(gate), _ -> work.run());
      case KEY -> client.runOnceFor(name, TestServer.uniqueName(), options, _ -> work.run());
    }
  }

  private static void runAndRelease(Runnable release, Runnable work) {
    try {
      work.run();
    } finally {
      release.run();
    }
  }

  private static void concurrently(Runnable deposit) throws Exception {
    try (var threads = Executors.newFixedThreadPool(4)) {
      for (Future<Object> done :
          threads.invokeAll(Collections.nCopies(DEPOSITS, Executors.callable(deposit)))) {
        done.get();
      }
    }
  }

  private boolean isHeld(String lock) {
    return !assertDoesNotThrow(() -> client.inspect(lock)).holders().isEmpty();
  }

  private void deposit() {
    jdbc.update("UPDATE account SET balance = ? WHERE name = ?", balance() + 1, name);
  }

  private int balance() {
    return jdbc.queryForObject("SELECT balance FROM account WHERE name = ?", Integer.class, name);
  }
}
