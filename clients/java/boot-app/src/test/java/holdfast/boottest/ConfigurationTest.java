package holdfast.boottest;

import static holdfast.boottest.Shop.DATABASE;
import static holdfast.boottest.Shop.assertMentions;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.jdbc.PostgresGate;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.spring.FencedTransactions;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;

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

  private AnnotationConfigApplicationContext start(
      Class<?> configuration, PlatformTransactionManager manager) {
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
