package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import holdfast.testsupport.TestLocks;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** A job leaves other data sources alone. The first run of a lock used to count as a takeover. */
@ExtendWith(OutputCaptureExtension.class)
class UnusedPoolsTest {
  @Test
  void healthyJobsConnectToNoOtherDatabase() {
    var borrowed = new AtomicInteger();
    DataSource tenant =
        new DriverManagerDataSource(Database.POSTGRES.url()) {
          @Override
          public Connection getConnection() throws SQLException {
            borrowed.incrementAndGet();
            return super.getConnection();
          }
        };
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean("tenants", DataSource.class, () -> PoolsTest.routeTo(tenant)),
        node -> {
          node.job(() -> node.write("a"));
          node.job(() -> node.write("b"));
          // The engine records no takeovers, so there every run arms the other databases.
          assertEquals(node.holdfast && TestLocks.ON_ENGINE, borrowed.get() > 0);
        });
  }

  @Test
  void takeoverCreatesNoBean() {
    var attempts = new AtomicInteger();
    Supplier<DataSource> broken =
        () -> {
          attempts.incrementAndGet();
          throw new IllegalStateException("the archive is offline");
        };
    Node.onBoth(
        Database.POSTGRES,
        runner ->
            runner
                .withBean("archive", DataSource.class, broken, bean -> bean.setLazyInit(true))
                .withUserConfiguration(LazyRoute.class),
        node -> {
          node.job(node::takeOver);
          assertEquals(0, attempts.get());
        });
  }

  static class LazyRoute {
    @Bean
    DataSource route(@Lazy @Qualifier("archive") DataSource archive) {
      return PoolsTest.routeTo(archive);
    }
  }

  @Tag("full")
  @ParameterizedTest
  @EnumSource(names = {"HIKARI", "DRUID", "DBCP2", "TOMCAT"})
  void takeoverArmsATenantWithoutFillingItsPool(PoolsTest.Pool kind) throws Exception {
    String tenant = Database.POSTGRES.create();
    DataSource pool = kind.create(tenant + "&ApplicationName=tenant", 5);
    var properties = new BeanWrapperImpl(pool);
    properties.setPropertyValue(kind == PoolsTest.Pool.HIKARI ? "minimumIdle" : "initialSize", 5);
    String sessions =
        "SELECT pid FROM pg_stat_activity WHERE application_name = 'tenant' AND datname = current_database()";
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean("tenants", DataSource.class, () -> PoolsTest.routeTo(pool)),
        node -> {
          node.job(node::takeOver);
          // The settings of DBCP's connections cannot be read, so it is left alone.
          assertEquals(node.holdfast && kind != PoolsTest.Pool.DBCP2, isArmed(tenant));
          TestServer.until(
              "no connection", () -> Node.direct(tenant).queryForList(sessions).isEmpty());
        });
  }

  @Tag("full")
  @ParameterizedTest
  @EnumSource
  void takeoverDoesNotWaitForABusyPool(Database database, CapturedOutput log) {
    String second = database.create();
    Node.onBoth(
        database,
        runner -> runner.withBean("second", DataSource.class, () -> Node.hikari(second, 1)),
        node -> {
          try (Connection busy = node.context.getBean("second", DataSource.class).getConnection()) {
            node.job(node::takeOver);
            assertTrue(busy.isValid(0));
          }
          assertEquals(node.holdfast, isArmed(second));
          assertFalse(log.getAll().contains("could not be armed"));
        });
  }

  private static boolean isArmed(String url) {
    String schema = url.startsWith("jdbc:postgresql") ? "holdfast." : "";
    return !Node.direct(url)
        .queryForList("SELECT 1 FROM " + schema + "holdfast_gate_mark")
        .isEmpty();
  }
}
