package holdfast.boottest;

import static holdfast.boottest.StartTest.failureOf;
import static holdfast.testsupport.TestServer.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.util.Credentials;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.bank.BankJobs;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.enginemigration.V3__Install_holdfast;
import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.SecureDatabase;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.apache.commons.dbcp2.BasicDataSource;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Runs applications that keep their locks in their own database. */
class EngineTest {
  private static final String LOCK = "bank/fees";
  private static final ApplicationContextRunner WITHOUT_JOBS =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class))
          .withPropertyValues("holdfast.engine-data-source=dataSource", "holdfast.ttl=1h");

  @Test
  void withSeparateRolesOneMigrationFencesTheJobsOfTwoNodes() {
    String role = V3__Install_holdfast.ROLE;
    try (TestDatabase database = TestDatabase.create()) {
      database.execute(
          "DO 'BEGIN CREATE ROLE %s LOGIN; EXCEPTION WHEN duplicate_object THEN END'; GRANT ALL ON audit TO %s"
              .formatted(role, role));
      String url = database.jdbcUrl().replace("user=postgres", "user=" + role);
      assertThat(failureOf(withoutJobs(() -> pool(url)))).contains("EngineMigration");
      Flyway.configure()
          .dataSource(new DriverManagerDataSource(database.jdbcUrl()))
          .locations("holdfast/enginemigration")
          .baselineOnMigrate(true)
          .load()
          .migrate();
      ApplicationContextRunner node = withJobs(() -> pool(url));
      node.run(first -> node.run(second -> replaceRunningJob(database, first, second)));
      assertEquals(List.of("first", "second"), database.takeAudit());
    }
  }

  private static void replaceRunningJob(
      TestDatabase database, ApplicationContext first, ApplicationContext second) {
    first
        .getBean(BankJobs.class)
        .fees(
            () -> {
              audit(first, "first");
              Threads.onAnotherThread(() -> assertFalse(runs(second, "skipped")));
              // The first node hears of this only at its next keepalive, as if it were paused.
              database.cli("lock", "revoke", LOCK, "--now", "--token", Grant.current(LOCK).token());
              Threads.onAnotherThread(() -> assertTrue(runs(second, "second")));
              ComparisonTest.assertStale(() -> audit(first, "late"));
            });
  }

  @Test
  void startInstallsTheEngineAndAFullPoolCostsNoLock() {
    try (TestDatabase database = TestDatabase.create()) {
      var application = withoutJobs(() -> pool(database.pooledJdbcUrl() + "&prepareThreshold=0"));
      assertEquals("", failureOf(application));
      assertEquals(1, database.execute("SELECT holdfast.holdfast_version()").size());
      application
          .withPropertyValues("holdfast.ttl=30s")
          .run(
              context -> {
                String heard = "SELECT max(heard) FROM holdfast.holdfast_session";
                try (Connection only = context.getBean(DataSource.class).getConnection();
                    Grant grant = context.getBean(HoldfastClient.class).acquire(LOCK)) {
                  List<String> before = database.execute(heard);
                  until("a keepalive", () -> !database.execute(heard).equals(before));
                  assertTrue(grant.isHeld());
                }
              });
    }
  }

  // The server refuses a login without TLS, and the pool has its TLS settings outside the URL.
  @Test
  void jobsFollowThePoolsPasswordAndTlsSettings() {
    try (SecureDatabase secure = new SecureDatabase()) {
      HikariDataSource pool = pool(secure.jdbcUrl());
      pool.setDataSourceProperties(secure.properties());
      pool.setUsername(secure.role);
      pool.setPassword(secure.changePassword());
      new JdbcTemplate(pool).execute(PostgresGate.installSql());
      withJobs(() -> pool)
          .run(
              context -> {
                assertTrue(runs(context));
                pool.getHikariConfigMXBean().setPassword(secure.changePassword());
                secure.endConnections();
                pool.getHikariPoolMXBean().softEvictConnections(); // it trusts a recent one
                assertTrue(runs(context));
              });

      HikariDataSource unverified = pool(secure.jdbcUrl().replace("localhost", "127.0.0.1"));
      unverified.setDataSourceProperties(secure.properties());
      withoutJobs(() -> unverified)
          .run(
              context ->
                  assertThat(
                          catchThrowable(() -> context.getBean(HoldfastClient.class).acquire(LOCK)))
                      .hasMessageContaining("could not be verified"));

      HikariDataSource wrong = pool(secure.jdbcUrl() + "?password=wrong-one&user=" + secure.role);
      assertThat(failureOf(withoutJobs(() -> wrong)))
          .contains("password authentication failed")
          .doesNotContain("wrong-one");
    }
  }

  // Since Hikari 6, this is how a subclass supplies a token, such as that of an IAM login.
  @Test
  void passwordMayComeFromASubclassOfThePool() {
    try (SecureDatabase secure = new SecureDatabase()) {
      var pool =
          new HikariDataSource() {
            @Override
            public Credentials getCredentials() {
              return Credentials.of(secure.role, secure.properties().getProperty("password"));
            }
          };
      pool.setJdbcUrl(secure.jdbcUrl());
      new JdbcTemplate(pool).execute(PostgresGate.installSql());
      withJobs(() -> pool).run(context -> assertTrue(runs(context)));
    }
  }

  @Test
  void poolBehindPgBouncerFencesTheJobsOfTwoNodes() {
    try (TestDatabase database = TestDatabase.create()) {
      database.execute(PostgresGate.installSql());
      var node = withJobs(() -> pool(database.pooledJdbcUrl() + "&prepareThreshold=0"));
      node.run(first -> node.run(second -> replaceRunningJob(database, first, second)));
      assertEquals(List.of("first", "second"), database.takeAudit());
    }
  }

  @Test
  void poolsInitialSqlGivesTheEngineItsRole() {
    String role = "r" + UUID.randomUUID().toString().replace("-", "");
    try (TestDatabase database = TestDatabase.create()) {
      database.execute("CREATE ROLE " + role + " LOGIN NOINHERIT IN ROLE postgres");
      try {
        String url = database.jdbcUrl().replace("user=postgres", "user=" + role);
        assertThat(failureOf(withoutJobs(() -> pool(url)))).contains("EngineMigration");
        HikariDataSource switching = pool(url);
        switching.setConnectionInitSql("SET ROLE postgres");
        assertEquals("", failureOf(withoutJobs(() -> switching)));
      } finally {
        database.execute("DROP ROLE " + role); // it has its rights in every database
      }
    }
  }

  // All schemas of a database share its keys, so staging's run would pass for production's.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void runsBelongToThePoolsSchema(boolean byInitialSql) {
    String lock = TestServer.uniqueName();
    Function<String, ApplicationContextRunner> inSchema =
        schema -> {
          HikariDataSource pool = pool(TestDatabase.shared().jdbcUrl());
          if (byInitialSql) {
            pool.setConnectionInitSql("SET search_path TO " + schema + ", public");
          } else {
            pool.setSchema(schema);
          }
          return withoutJobs(() -> pool);
        };
    inSchema.apply("staging").run(context -> assertTrue(runsKey(context, lock)));
    inSchema.apply("staging").run(context -> assertFalse(runsKey(context, lock)));
    inSchema
        .apply("production")
        .run(
            context ->
                assertThat(catchThrowable(() -> runsKey(context, lock)))
                    .hasMessageContaining("has not run in schema \"production\""));
  }

  private static boolean runsKey(ApplicationContext node, String lock) throws InterruptedException {
    return node.getBean(HoldfastClient.class).runOnceFor(lock, "monday", _ -> {});
  }

  @Test
  void applicationStartsDuringAnOutage() throws Exception {
    TestDatabase database = TestDatabase.shared();
    try (TestRelay relay = new TestRelay(database.address())) {
      relay.cut();
      assertEquals("", failureOf(withoutJobs(() -> pool(database.jdbcUrlThrough(relay)))));
      withoutJobs(() -> pool(database.jdbcUrlThrough(relay)))
          .run(
              context -> {
                relay.forwardTo(database.address());
                context.getBean(HoldfastClient.class).acquire("after the outage").close();
              });
    }
  }

  @Test
  void duringARollingMigrationJobsTakeBothLocks() {
    try (TestDatabase database = TestDatabase.create()) {
      database.execute(PostgresGate.installSql());
      database.execute(
          "CREATE TABLE shedlock (name text PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by text)");
      Supplier<LockProvider> old =
          () -> new JdbcTemplateLockProvider(new DriverManagerDataSource(database.jdbcUrl()));
      var limits = new LockConfiguration(Instant.now(), "fees", Duration.ofHours(1), Duration.ZERO);
      withJobs(() -> pool(database.jdbcUrl()))
          .withBean(LockProvider.class, old)
          .withPropertyValues("holdfast.shedlock.keep-old-provider=true")
          .run(
              context -> {
                SimpleLock ofOldNode = old.get().lock(limits).orElseThrow();
                assertFalse(runs(context, "skipped"));
                ofOldNode.unlock();
                context
                    .getBean(BankJobs.class)
                    .fees(
                        () -> {
                          assertTrue(old.get().lock(limits).isEmpty());
                          assertThat(database.cli("lock", "list")).contains(LOCK);
                          audit(context, "both");
                        });
                assertEquals(List.of("both"), database.takeAudit());
              });
    }
  }

  @Test
  void wrongSettingsStopTheStart() {
    String url = TestDatabase.shared().jdbcUrl();
    assertEquals("", failureOf(withoutJobs(() -> new DriverManagerDataSource(url))));
    assertThat(
            failureOf(withoutJobs(() -> pool(url)).withPropertyValues("holdfast.server=127.0.0.1")))
        .contains("holdfast.server", "both set");
    assertThat(failureOf(WITHOUT_JOBS)).contains("no DataSource bean");
    assertThat(failureOf(withoutJobs(BasicDataSource::new))).contains("only a Hikari pool");
    assertThat(failureOf(withoutJobs(() -> routing(url)))).contains("several databases");

    ApplicationContextRunner onH2 = withoutJobs(() -> pool("jdbc:h2:mem:engine"));
    assertThat(failureOf(onH2)).contains("only PostgreSQL");
    assertEquals("", failureOf(onH2.withPropertyValues("holdfast.in-memory=true")));

    var ownClient = HoldfastClient.builder().environment(Map.of());
    assertThat(
            failureOf(
                WITHOUT_JOBS.withBean(
                    HoldfastClient.class, ownClient.ttl(Duration.ofHours(1))::build)))
        .contains("engine-data-source is set");
  }

  private static ApplicationContextRunner withoutJobs(Supplier<DataSource> dataSource) {
    return WITHOUT_JOBS.withBean("dataSource", DataSource.class, dataSource);
  }

  private static ApplicationContextRunner withJobs(Supplier<DataSource> dataSource) {
    return withoutJobs(dataSource)
        .withUserConfiguration(StarterTest.Locking.class, BankJobs.class)
        .withPropertyValues("holdfast.shedlock.prefix=bank/");
  }

  private static HikariDataSource pool(String url) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    return pool;
  }

  private static DataSource routing(String url) {
    var routing =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return "north";
          }
        };
    routing.setTargetDataSources(Map.of("north", pool(url), "south", pool(url)));
    return routing;
  }

  /** Returns whether the job has run. It writes the entries. */
  private static boolean runs(ApplicationContext node, String... entries) {
    var ran = new AtomicBoolean();
    node.getBean(BankJobs.class)
        .fees(
            () -> {
              List.of(entries).forEach(entry -> audit(node, entry));
              ran.set(true);
            });
    return ran.get();
  }

  private static void audit(ApplicationContext node, String entry) {
    new JdbcTemplate(node.getBean(DataSource.class)).update("INSERT INTO audit VALUES (?)", entry);
  }
}
