package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.Gate;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.testing.TestService;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.test.context.jdbc.Sql;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;

/** An application's own test, which has a guarded table but no lock server. */
@SpringBootTest(
    classes = {InMemoryTest.Application.class, HoldfastAutoConfiguration.class, Jobs.class},
    properties = "holdfast.in-memory=true",
    webEnvironment = SpringBootTest.WebEnvironment.NONE)
class InMemoryTest {
  private static final TestDatabase DATABASE = TestDatabase.guardedBy(Shop.LOCK);

  @Autowired Jobs jobs;
  @Autowired DataSource dataSource;
  @Autowired TestService locks;
  @Autowired HoldfastClient client;
  @Autowired Gate gate;
  @Autowired JdbcTransactionManager transactions;

  enum Form {
    PLAIN,
    ARMED,
    KEY
  }

  @EnableTransactionManagement
  @EnableSchedulerLock(defaultLockAtMostFor = "30m")
  static class Application {
    @Bean
    DataSource dataSource() {
      return new DriverManagerDataSource(DATABASE.jdbcUrl());
    }

    @Bean
    JdbcTransactionManager transactionManager(DataSource dataSource) {
      return new JdbcTransactionManager(dataSource);
    }
  }

  @AfterAll
  static void databaseIsUnchanged() {
    assertEquals("", DATABASE.note());
    assertEquals(List.of(), DATABASE.execute("TABLE holdfast.holdfast_gate_mark"));
  }

  @Test
  @Transactional
  @Sql(statements = "INSERT INTO audit VALUES ('fixture;')")
  void jobRunsInTheTransactionOfTheTest() {
    var jdbc = new JdbcTemplate(dataSource);
    Runnable body = () -> jdbc.update("UPDATE invoice SET note = note || (TABLE audit)");
    jobs.lockedAndTransactional(body);
    jobs.lockedAndTransactional(body);
    assertEquals("fixture;fixture;", jdbc.queryForObject("SELECT note FROM invoice", String.class));
  }

  @Test
  void jobThatLosesItsLockCannotCommit() {
    Runnable body =
        () -> {
          new JdbcTemplate(dataSource).update("UPDATE invoice SET note = 'late'");
          locks.lose(Shop.LOCK);
        };
    ComparisonTest.assertStale(() -> jobs.lockedAndTransactional(body));
  }

  /** The refusal was off in memory, so the tests passed and production threw. */
  @ParameterizedTest
  @EnumSource
  void lockInsideATransactionIsRefusedAsInProduction(Form form) {
    LedgerFixture.assertInvalid("take it outside", () -> transact(() -> locked(form, () -> {})));
    locked(form, () -> transact(() -> {}));
  }

  @ParameterizedTest
  @EnumSource
  @Transactional
  void onlyTheTransactionOfTheTestIsExempt(Form form) {
    assertDoesNotThrow(() -> transact(() -> locked(form, () -> {})));
    var separate = new TransactionTemplate(transactions);
    separate.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    LedgerFixture.assertInvalid(
        "take it outside", () -> separate.executeWithoutResult(_ -> locked(form, () -> {})));
    locked(form, () -> separate.executeWithoutResult(_ -> {}));
  }

  private void transact(Runnable work) {
    new TransactionTemplate(transactions).executeWithoutResult(_ -> work.run());
  }

  private void locked(Form form, Runnable work) {
    String name = TestServer.uniqueName();
    try {
      switch (form) {
        case PLAIN -> client.runWithLock(name, LockOptions.defaults(), _ -> work.run());
        case ARMED -> client.runWithLock(name, LockOptions.defaults().arm(gate), _ -> work.run());
        case KEY -> client.runOnceFor(name, "monday", _ -> work.run());
      }
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }
}
