package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.testing.TestService;
import holdfast.testsupport.TestDatabase;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.test.context.jdbc.Sql;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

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
}
