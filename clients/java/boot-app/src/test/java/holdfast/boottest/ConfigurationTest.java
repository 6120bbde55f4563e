package holdfast.boottest;

import static holdfast.boottest.Shop.DATABASE;
import static holdfast.boottest.Shop.assertMentions;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.jdbc.PostgresGate;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.spring.FencedTransactions;
import holdfast.spring.Fencing;
import holdfast.testsupport.TestDatabase;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.support.TransactionTemplate;

/** Applications that declare their own transaction manager, which Boot gives no listeners. */
class ConfigurationTest {
  private final DataSource dataSource = new DriverManagerDataSource(DATABASE.jdbcUrl());
  private final PostgresGate gate =
      new PostgresGate(dataSource).withIdleLimit(Duration.ofMinutes(5));

  @Configuration
  @EnableTransactionManagement
  @EnableSchedulerLock(defaultLockAtMostFor = "10m")
  static class DefaultOrder {}

  @Configuration
  @EnableTransactionManagement
  @EnableSchedulerLock(defaultLockAtMostFor = "10m", order = 0)
  static class LockFirst {}

  @Test
  void transactionAroundTheLockIsRefusedWithTheRemedy() {
    try (var context = start(DefaultOrder.class, new JdbcTransactionManager(dataSource))) {
      Jobs jobs = context.getBean(Jobs.class);
      var error =
          assertThrows(
              InvalidException.class, () -> jobs.lockedAndTransactional(() -> fail("it ran")));
      assertMentions("@EnableSchedulerLock(order = 0)", error);
    }
  }

  @Test
  void theRemedyFencesTheJob() {
    JdbcTemplate jdbc = new JdbcTemplate(dataSource);
    try (var context = start(LockFirst.class, new JdbcTransactionManager(dataSource))) {
      Jobs jobs = context.getBean(Jobs.class);
      jobs.lockedAndTransactional(() -> jdbc.update("UPDATE invoice SET note = 'ordered;'"));
    }
    assertEquals("ordered;", DATABASE.note());
  }

  @Test
  void gateOnAnotherDataSourceFailsTheStart() {
    var manager = new JdbcTransactionManager(new DriverManagerDataSource(DATABASE.jdbcUrl()));
    var error = assertThrows(InvalidException.class, () -> start(LockFirst.class, manager));
    assertMentions("no transaction manager uses the gate's DataSource", error);
  }

  @Test
  void orderIsNotAdvisedWhenItIsSet() {
    var manager = new JdbcTransactionManager(dataSource);
    try (var context = start(LockFirst.class, manager)) {
      Runnable job = () -> context.getBean(Jobs.class).locked(() -> fail("it ran"));
      var error =
          assertThrows(
              InvalidException.class,
              () -> new TransactionTemplate(manager).executeWithoutResult(status -> job.run()));
      assertMentions("code that is not @Transactional", error);
    }
  }

  // The gate's first statement fixed a lazy route, and only the default database was armed.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void jobIsFencedInTheDatabaseOfItsTenant(boolean lazy) {
    try (TestDatabase tenant = TestDatabase.guardedBy(Shop.LOCK)) {
      var selected = new AtomicBoolean();
      var routing =
          new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
              return selected.get();
            }
          };
      routing.setTargetDataSources(
          Map.of(false, dataSource, true, new DriverManagerDataSource(tenant.jdbcUrl())));
      routing.afterPropertiesSet();
      var outer =
          new TransactionAwareDataSourceProxy(
              lazy ? new LazyConnectionDataSourceProxy(routing) : routing);
      var manager = new JdbcTransactionManager(outer);
      Consumer<String> write =
          sql -> {
            selected.set(!lazy);
            new TransactionTemplate(manager)
                .executeWithoutResult(
                    status -> {
                      selected.set(true);
                      new JdbcTemplate(outer).update(sql);
                    });
          };
      try (var context = start(LockFirst.class, manager, new PostgresGate(outer))) {
        context
            .getBean(Jobs.class)
            .locked(
                () -> {
                  write.accept("UPDATE invoice SET note = 'routed'");
                  tenant.supersede(Shop.LOCK, Grant.current(Shop.LOCK).token());
                  Shop.assertRefused(
                      "stale", () -> write.accept("INSERT INTO audit VALUES ('late')"));
                  Fencing.runUnfenced(() -> write.accept("INSERT INTO audit VALUES ('failure')"));
                });
      }
      assertEquals("routed", tenant.note());
      assertEquals(List.of("failure"), tenant.takeAudit());
    }
  }

  private AnnotationConfigApplicationContext start(
      Class<?> configuration, PlatformTransactionManager manager) {
    return start(configuration, manager, gate);
  }

  private AnnotationConfigApplicationContext start(
      Class<?> configuration, PlatformTransactionManager manager, PostgresGate gate) {
    HoldfastClient client = Shop.bean(HoldfastClient.class);
    var context = new AnnotationConfigApplicationContext();
    context.register(configuration, Jobs.class);
    context.registerBean(PlatformTransactionManager.class, () -> manager);
    context.registerBean(FencedTransactions.class, () -> new FencedTransactions(gate));
    context.registerBean(
        LockProvider.class, () -> new HoldfastLockProvider(client, name -> List.of(gate)));
    context.refresh();
    return context;
  }
}
