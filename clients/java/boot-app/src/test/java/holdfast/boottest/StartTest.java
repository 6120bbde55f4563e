package holdfast.boottest;

import static holdfast.boottest.LedgerFixture.insert;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockOptions;
import holdfast.bank.BankJobs;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.boottest.Node.Database;
import holdfast.jdbc.PostgresGate;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** Mistakes that only logged a warning, or nothing, stop the start. */
class StartTest {
  private static final String SERVER = "holdfast.server=" + TestServer.shared().address();
  private static final String PREFIX = "holdfast.shedlock.prefix=";
  private static final ApplicationContextRunner WITHOUT_JOBS =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class))
          .withPropertyValues(SERVER);
  private static final ApplicationContextRunner WITH_JOBS =
      WITHOUT_JOBS.withUserConfiguration(StarterTest.Locking.class, BankJobs.class);

  @Test
  void jobsNeedAPrefix() {
    assertThat(failureOf(WITH_JOBS)).containsSubsequence("job \"", PREFIX + " ", PREFIX + "shop/");
    assertStarts(WITH_JOBS.withPropertyValues(PREFIX));
    assertStarts(WITH_JOBS.withPropertyValues("holdfast.in-memory=true"));
    assertStarts(WITHOUT_JOBS);
  }

  @Test
  void oldProviderIsRefusedUnlessItIsKept() {
    var runner = WITH_JOBS.withBean(LockProvider.class, () -> limits -> Optional.empty());
    String remedy = "holdfast.shedlock.keep-old-provider=true";
    assertThat(failureOf(runner)).contains(remedy, "jobs fees, interest");
    assertThat(failureOf(runner.withPropertyValues(PREFIX))).contains(remedy);
    assertStarts(runner.withPropertyValues(PREFIX, remedy));
    assertStarts(runner.withPropertyValues("holdfast.in-memory=true"));
    assertStarts(runner.withPropertyValues("holdfast.fencing.optional=*"));
  }

  // The starter took the lock, then the bean found it held, and so every run was skipped.
  @Test
  void holdfastsProviderIsRefusedAsTheOldOne() {
    var runner = WITH_JOBS.withPropertyValues(PREFIX, "holdfast.shedlock.keep-old-provider=true");
    try (var client = HoldfastClient.builder().servers(TestServer.shared().address()).build()) {
      var own = new HoldfastLockProvider(client);
      assertThat(failureOf(runner.withBean(LockProvider.class, () -> own)))
          .contains("take its lock twice: remove the bean")
          // That bean ignored the prefix, so its removal alone renamed the locks.
          .contains("holdfast.shedlock.previous-prefix=");
      runner
          .withBean(HoldfastClient.class, () -> client)
          .withBean(LockProvider.class, () -> limits -> own.lock(limits))
          .run(
              context ->
                  LedgerFixture.assertInvalid(
                      "take its lock twice", () -> context.getBean(BankJobs.class).fees(() -> {})));
    }
  }

  @Test
  void gateIsNeededOnlyIfALockedMethodMustBeFenced() {
    try (TestDatabase database = TestDatabase.create()) {
      Supplier<DataSource> bare = () -> new DriverManagerDataSource(database.jdbcUrl());
      var runner = WITH_JOBS.withPropertyValues(PREFIX + "shop/").withBean(DataSource.class, bare);
      assertThat(failureOf(runner.withPropertyValues("holdfast.fencing.optional=fees")))
          .contains("holdfast gate sql install")
          .endsWith("holdfast.fencing.optional=interest");
      assertStarts(runner.withPropertyValues("holdfast.fencing.optional=fees,shop/interest"));
      assertStarts(runner.withPropertyValues("holdfast.fencing.mode=auto"));
      assertStarts(runner.withPropertyValues("holdfast.in-memory=true"));
      assertStarts(WITHOUT_JOBS.withBean(DataSource.class, bare));
      assertStarts(
          WITH_JOBS
              .withPropertyValues(PREFIX)
              .withBean(DataSource.class, () -> new DriverManagerDataSource("jdbc:h2:mem:start")));
      database.execute(PostgresGate.installSql());
      assertStarts(runner);
    }
  }

  @Test
  void dataSourceThatCannotBeWrappedIsRefused() {
    Supplier<DataSource> single =
        () -> new SingleConnectionDataSource(Database.POSTGRES.url(), true);
    assertThat(
            failureOf(
                WITH_JOBS.withPropertyValues(PREFIX).withBean("single", DataSource.class, single)))
        .contains("the bean single", "optional=fees,interest");
    WITHOUT_JOBS
        .withBean("single", DataSource.class, single)
        .run(
            context -> {
              var options = LockOptions.noWait().arm(context.getBean(Gate.class));
              HoldfastClient client = context.getBean(HoldfastClient.class);
              assertThat(
                      assertThrows(InvalidException.class, () -> client.acquire("single", options)))
                  .hasMessageEndingWith("optional=single");
            });
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "server=127.0.0.1:1",
        "ttl=1m",
        "close-timeout=1s",
        "label=shop",
        "auth-token-file=/token",
        "in-memory=true"
      })
  void propertyThatAnOwnClientIgnoresIsRefused(String setting) {
    var runner =
        WITHOUT_JOBS.withBean(
            HoldfastClient.class,
            () -> HoldfastClient.builder().servers(TestServer.shared().address()).build());
    assertThat(failureOf(runner.withPropertyValues("holdfast." + setting)))
        .startsWith("holdfast." + setting.split("=", 2)[0] + " is set");
    assertStarts(runner);
  }

  @Test
  void plainContextIsFencedWithoutBoot() {
    String url = Database.POSTGRES.create();
    try (var context = new AnnotationConfigApplicationContext()) {
      Map<String, Object> properties =
          Map.of(
              "holdfast.server",
              TestServer.shared().address(),
              "holdfast.shedlock.prefix",
              "plain/",
              "holdfast.ttl",
              "12h");
      context
          .getEnvironment()
          .getPropertySources()
          .addFirst(new MapPropertySource("test", properties));
      context.registerBean(DataSource.class, () -> new DriverManagerDataSource(url));
      context.register(StarterTest.Locking.class, BankJobs.class, HoldfastAutoConfiguration.class);
      context.refresh();
      var jdbc = new JdbcTemplate(context.getBean(DataSource.class));
      BankJobs jobs = context.getBean(BankJobs.class);
      jobs.fees(
          () -> {
            jdbc.update(insert("a"));
            TestServer.shared()
                .cli(
                    "lock",
                    "revoke",
                    "plain/fees",
                    "--now",
                    "--token",
                    Grant.current("plain/fees").token());
            Threads.onAnotherThread(() -> jobs.fees(() -> jdbc.update(insert("next"))));
            ComparisonTest.assertStale(() -> jdbc.update(insert("late")));
          });
      assertEquals(List.of("a", "next"), LedgerFixture.notes(jdbc));
    }
  }

  private static void assertStarts(ApplicationContextRunner runner) {
    assertEquals("", failureOf(runner));
  }

  /** Returns why the application does not become ready, or "". */
  static String failureOf(ApplicationContextRunner runner) {
    var message = new StringBuilder();
    runner.run(
        context -> {
          Throwable failure = context.getStartupFailure();
          if (failure == null) {
            var ready =
                new ApplicationReadyEvent(
                    new SpringApplication(), new String[0], context, Duration.ZERO);
            failure = catchThrowable(() -> context.publishEvent(ready));
          }
          if (failure != null) {
            message.append(NestedExceptionUtils.getMostSpecificCause(failure).getMessage());
          }
        });
    return message.toString();
  }
}
