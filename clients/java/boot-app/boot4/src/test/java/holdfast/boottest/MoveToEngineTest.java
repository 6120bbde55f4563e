package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariCredentialsProvider;
import com.zaxxer.hikari.util.Credentials;
import holdfast.Grant;
import holdfast.enginemigration.V3__Install_holdfast;
import holdfast.shop.ReminderJob;
import holdfast.shop.ShopApplication;
import holdfast.testsupport.DatabasePair;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockExtender;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.jdbc.core.JdbcTemplate;

/**
 * Moves the shop from ShedLock's table to the engine, with its jobs unedited and no server. The
 * node "steady" runs in this process, and the node "paused" in its own.
 */
class MoveToEngineTest {
  private static final String ROLE = V3__Install_holdfast.ROLE;
  private static final String SCHEMA =
      """
      CREATE ROLE %1$s LOGIN;
      CREATE TABLE invoice (id int PRIMARY KEY, note text NOT NULL);
      INSERT INTO invoice VALUES (7, '');
      CREATE TABLE shedlock (name text PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by text);
      GRANT ALL ON invoice, shedlock TO %1$s"""
          .formatted(ROLE);

  private static final List<String> MOVE =
      List.of(
          "holdfast.engine-data-source=dataSource",
          "holdfast.shedlock.prefix=",
          "spring.flyway.enabled=true",
          "spring.flyway.locations=holdfast/enginemigration",
          "spring.flyway.baseline-on-migrate=true",
          "spring.flyway.user=postgres",
          "spring.flyway.password=postgres");

  private final DatabasePair database = new DatabasePair();
  @TempDir Path directory;

  /** Reads the current password from a file, as from a store of secrets. */
  public static final class PasswordFile implements HikariCredentialsProvider {
    // The other node has this file in its working directory.
    static volatile Path path = Path.of("password");

    @Override
    public Credentials getCredentials() {
      try {
        return Credentials.of(ROLE, Files.readString(path));
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
    }
  }

  @Test
  void jobsOfTwoNodesSurviveTroubleAndAPausedOneIsRefused() throws Exception {
    database.execute(SCHEMA);
    PasswordFile.path = directory.resolve("password");
    changePassword();
    try (var old =
        start(
            settings(List.of("holdfast.enabled=false", "shop.node=old")),
            ComparisonTest.OldProvider.class)) {
      old.getBean(ReminderJob.class).remind();
    }
    database.execute("DROP TABLE shedlock");

    List<String> own = settings(MOVE);
    own.addAll(List.of("shop.node=steady", "holdfast.label=steady", "holdfast.ttl=30s"));
    try (var steady = start(own, Jobs.class);
        ShopProcess paused = new ShopProcess(directory, settings(MOVE))) {
      paused.awaitStop();
      runReminder(steady);
      paused.resumeUntilRefused();
      until("the paused node's next run", () -> note().endsWith("paused;"));
      assertThat(note()).startsWith("old;steady;paused;");

      survive(steady, "a full pool", () -> renewWithAFullPool(steady));
      survive(steady, "a changed password", this::changePassword);
      survive(steady, "a restart", database::restart);
      survive(steady, "a failover", database::failOver);
    }
  }

  /** The running job keeps its lock and can write. After it, both nodes run their jobs again. */
  private void survive(ApplicationContext node, String trouble, Runnable cause) {
    var ran = new AtomicBoolean();
    Runnable job =
        () -> {
          String before = note();
          cause.run();
          until("a write after " + trouble, () -> annotate(node, before, trouble));
          assertEquals(before + trouble + ";", note());
          assertTrue(Grant.current(Shop.LOCK).isHeld());
          ran.set(true);
        };
    until(
        "the lock before " + trouble,
        () -> {
          node.getBean(Jobs.class).locked(job);
          return ran.get();
        });
    until("the other node's run after " + trouble, () -> note().endsWith("paused;"));
    runReminder(node);
  }

  /** Returns false if the pool has lent a connection that has just ended. */
  private static boolean annotate(ApplicationContext node, String before, String text) {
    try {
      node.getBean(JdbcTemplate.class)
          .update("UPDATE invoice SET note = note || ? WHERE note = ?", text + ";", before);
      return true;
    } catch (DataAccessResourceFailureException e) {
      return false;
    }
  }

  private void runReminder(ApplicationContext node) {
    int before = note().lastIndexOf("steady;");
    until(
        "the steady node's run",
        () -> {
          node.getBean(ReminderJob.class).remind();
          return note().lastIndexOf("steady;") > before;
        });
  }

  private void renewWithAFullPool(ApplicationContext node) {
    String heard = "SELECT max(heard) FROM holdfast.holdfast_session WHERE label = 'steady'";
    try (Connection only = node.getBean(DataSource.class).getConnection()) {
      List<String> before = database.execute(heard);
      LockExtender.extendActiveLock(Duration.ofHours(1), Duration.ZERO);
      until("a renewal", () -> !database.execute(heard).equals(before));
    } catch (SQLException e) {
      throw new AssertionError(e);
    }
  }

  /** Also ends the connections that have logged in with the former password. */
  private void changePassword() {
    String password = UUID.randomUUID().toString();
    database.execute("ALTER ROLE %s PASSWORD '%s'".formatted(ROLE, password));
    try {
      Files.writeString(PasswordFile.path, password);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    database.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '" + ROLE + "'");
  }

  private String note() {
    return database.execute("SELECT note FROM invoice").getFirst();
  }

  private List<String> settings(List<String> further) {
    List<String> all = new ArrayList<>(further);
    all.add("spring.datasource.url=" + database.jdbcUrl());
    all.add("spring.datasource.hikari.maximum-pool-size=1");
    all.add(
        "spring.datasource.hikari.credentials-provider-class-name=" + PasswordFile.class.getName());
    all.add("spring.main.banner-mode=off");
    all.add("spring.profiles.active=shop");
    return all;
  }

  private static ConfigurableApplicationContext start(List<String> settings, Class<?> beans) {
    return new SpringApplicationBuilder(ShopApplication.class, beans)
        .properties("shop.schedule=-")
        .run(settings.stream().map(each -> "--" + each).toArray(String[]::new));
  }
}
