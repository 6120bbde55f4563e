package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import com.alibaba.druid.pool.DruidDataSource;
import holdfast.boottest.Node.Database;
import holdfast.spring.Fencing;
import holdfast.testsupport.TestDatabase;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.dbcp2.BasicDataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.PGConnection;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Every pool is fenced, and other work can use its connections during and after a takeover. */
@Tag("full")
@ExtendWith(OutputCaptureExtension.class)
class PoolsTest {
  /** Each has one connection, so that all work meets the job's. */
  enum Pool {
    HIKARI,
    LAZY_HIKARI,
    DRUID,
    DBCP2,
    TOMCAT;

    DataSource create(String url, int size) {
      return switch (this) {
        case HIKARI -> Node.hikari(url, size);
        case LAZY_HIKARI -> new LazyConnectionDataSourceProxy(Node.hikari(url, size));
        case DRUID -> {
          var pool = new DruidDataSource();
          pool.setUrl(url);
          pool.setMaxActive(size);
          yield pool;
        }
        case DBCP2 -> {
          var pool = new BasicDataSource();
          pool.setUrl(url);
          pool.setMaxTotal(size);
          pool.setTestOnBorrow(false);
          yield pool;
        }
        case TOMCAT -> {
          var pool = new org.apache.tomcat.jdbc.pool.DataSource();
          pool.setUrl(url);
          pool.setInitialSize(0);
          pool.setMaxActive(size);
          yield pool;
        }
      };
    }
  }

  static Stream<Arguments> pools() {
    return Stream.of(Database.values())
        .flatMap(database -> Stream.of(Pool.values()).map(pool -> Arguments.of(database, pool)));
  }

  // Druid declares its own class for connections, which were not wrapped.
  @ParameterizedTest
  @MethodSource("pools")
  void staleJobIsRefusedAndItsConnectionIsReplaced(Database database, Pool pool) {
    String url = database.url();
    Node.onBoth(
        url,
        () -> pool.create(url, 1),
        runner -> runner,
        node -> {
          node.job(
              () -> {
                node.write("a");
                Threads.asRequest(() -> node.write("b"));
                node.transact(() -> node.write("c"));
                node.takeOver();
                node.stale(() -> node.write("late"));
                Threads.asRequest(() -> node.write("d"));
                Fencing.runUnfenced(() -> node.write("e"));
              });
          node.assertNotesUnlessLate("a", "b", "c", "d", "e");
        });
  }

  @ParameterizedTest
  @MethodSource("pools")
  void successorOnAnotherNodeFailsNoOtherWork(Database database, Pool pool) {
    String url = database.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 1),
        UnaryOperator.identity(),
        successor ->
            Node.run(
                true,
                url,
                () -> pool.create(url, 1),
                UnaryOperator.identity(),
                node -> {
                  Runnable takeOver =
                      () -> Threads.onAnotherThread(() -> successor.job(node.lock, () -> {}));
                  node.job(
                      () -> {
                        node.write("a");
                        Node.overrun();
                        takeOver.run(); // ends the connection in its pool
                        Threads.asRequest(() -> node.write("b"));
                      });
                  node.job(
                      () ->
                          node.stale(
                              () ->
                                  node.transact(
                                      () -> {
                                        node.write("late");
                                        Node.overrun();
                                        takeOver.run();
                                      })));
                  node.write("c");
                  node.assertNotes("a", "b", "c");
                }));
  }

  // The next borrower failed, and its connection never returned to the pool.
  @ParameterizedTest
  @EnumSource(names = {"HIKARI", "DRUID", "DBCP2", "TOMCAT"})
  void connectionThatEndedUnseenByItsPoolIsReplaced(Pool pool) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> pool.create(url, 1),
        UnaryOperator.identity(),
        node -> {
          Connection driver =
              node.jdbc.execute((Connection own) -> (Connection) own.unwrap(PGConnection.class));
          driver.close();
          node.write("a");
          node.assertNotes("a");
        });
  }

  @ParameterizedTest
  @EnumSource
  void nextRunDoesNotEndTheConnectionOfAFinishedJob(Database database) {
    String url = database.url();
    String session =
        database == Database.MYSQL ? "SELECT CONNECTION_ID()" : "SELECT pg_backend_pid()";
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 1),
        UnaryOperator.identity(),
        other ->
            Node.run(
                true,
                url,
                () -> Node.hikari(url, 1),
                UnaryOperator.identity(),
                node -> {
                  Long before = node.jdbc.queryForObject(session, Long.class);
                  node.job(() -> node.write("a"));
                  other.job(node.lock, () -> {});
                  assertEquals(before, node.jdbc.queryForObject(session, Long.class));
                }));
  }

  // Once it has announced its token, a successor kills by IDs that it may have read earlier.
  @Test
  void connectionIsReplacedIfItLeavesWhileASuccessorIsArming() {
    String url = Database.MYSQL.url();
    String announce =
        "INSERT INTO holdfast_gate_intent (lock_name, domain, slot, number, token)"
            + " SELECT lock_name, domain, slot, number + 1, token FROM holdfast_gate_mark WHERE lock_name = ?";
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 1),
        UnaryOperator.identity(),
        node -> {
          Supplier<Long> session =
              () -> node.jdbc.queryForObject("SELECT CONNECTION_ID()", Long.class);
          node.job(
              () -> {
                Long joined = session.get();
                node.outside.update(announce, node.lock);
                assertNotEquals(joined, Fencing.callUnfenced(session));
              });
        });
  }

  // The successor armed only the primary data source, and the others at their first use.
  @ParameterizedTest
  @CsvSource({"POSTGRES, false", "POSTGRES, true", "MYSQL, true"})
  void successorStopsTheJobInDatabasesThatItDoesNotUse(Database database, boolean expires) {
    String second = database.create();
    String tenant = database.create();
    Node.onBoth(
        database,
        runner ->
            runner
                .withBean("second", DataSource.class, () -> Node.hikari(second, 2))
                .withBean(
                    "broken", DataSource.class, () -> new DriverManagerDataSource("jdbc:none:"))
                .withBean(
                    "tenants",
                    DataSource.class,
                    () -> routeTo(new DriverManagerDataSource(tenant))),
        node -> {
          List<JdbcTemplate> others =
              Stream.of("second", "tenants")
                  .map(name -> new JdbcTemplate(node.context.getBean(name, DataSource.class)))
                  .toList();
          node.job(
              () -> {
                others.forEach(jdbc -> jdbc.update("DELETE FROM note"));
                if (expires) {
                  Node.overrun();
                  node.nextRun();
                } else {
                  node.takeOver();
                }
                others.forEach(jdbc -> node.stale(() -> jdbc.update(LedgerFixture.insert("late"))));
              });
          others.forEach(
              jdbc ->
                  assertEquals(
                      node.holdfast ? List.of() : List.of("late"), LedgerFixture.notes(jdbc)));
        });
  }

  @ParameterizedTest
  @ValueSource(strings = {"direct", "pooler", "older gate"})
  void jobWritesItsGuardedTable(String route, CapturedOutput log) {
    try (TestDatabase database = TestDatabase.guardedBy("fees")) {
      database.execute(
          "CREATE PROCEDURE note() LANGUAGE sql AS $$ UPDATE invoice SET note = note || 'c' $$");
      if (route.equals("older gate")) {
        database.execute(
            "ALTER FUNCTION holdfast.holdfast_join_token RENAME TO unused; CREATE OR REPLACE FUNCTION holdfast.holdfast_guard() RETURNS trigger LANGUAGE plpgsql"
                + " AS $$ BEGIN ASSERT current_setting('holdfast.token', true) <> ''; RETURN NEW; END $$");
      }
      String url =
          route.equals("pooler")
              ? OwnTransactionsTest.behindPooler(database.jdbcUrl())
              : database.jdbcUrl();
      StarterTest.withPool(url)
          .run(
              context -> {
                var jdbc = new JdbcTemplate(context.getBean(DataSource.class));
                context
                    .getBean(holdfast.bank.BankJobs.class)
                    .fees(
                        () -> {
                          jdbc.update("UPDATE invoice SET note = 'a'");
                          jdbc.batchUpdate("UPDATE invoice SET note = note || 'b'");
                          jdbc.execute("CALL note()");
                          jdbc.execute("VACUUM invoice");
                        });
              });
      assertEquals("abc", database.note());
      assertEquals(!route.equals("direct"), log.getAll().contains("falling back to carrying"));
    }
  }

  @Test
  void requiredModeRefusesADatabaseWithoutAGateAtTheStart() {
    try (TestDatabase bare = TestDatabase.create()) {
      String mySql = LedgerFixture.url(LedgerFixture.createDatabase());
      for (String url :
          List.of(
              bare.jdbcUrl(),
              mySql,
              "jdbc:h2:mem:required",
              Database.POSTGRES.url(),
              Database.MYSQL.url())) {
        StarterTest.withPool(url)
            .run(
                context -> {
                  Runnable start =
                      () ->
                          context.publishEvent(
                              new ApplicationReadyEvent(
                                  new SpringApplication(), new String[0], context, Duration.ZERO));
                  if (!url.equals(bare.jdbcUrl()) && !url.equals(mySql)) {
                    start.run();
                  } else {
                    LedgerFixture.assertInvalid("it has no gate", start);
                  }
                });
      }
    }
  }

  static DataSource routeTo(DataSource target) {
    var routing =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return "tenant";
          }
        };
    routing.setTargetDataSources(Map.of("tenant", target));
    return routing;
  }

  // Only an arming that timed out was reported.
  @Test
  @ExtendWith(OutputCaptureExtension.class)
  void databaseThatCannotBeArmedIsReported(CapturedOutput log) {
    Node.onBoth(
        Database.POSTGRES,
        runner -> runner.withBean(DataSource.class, () -> new DriverManagerDataSource("jdbc:none")),
        node -> {
          node.job(() -> node.write("a"));
          node.assertNotes("a");
          node.job(node::takeOver);
          assertEquals(node.holdfast, log.getAll().contains("a database could not be armed"));
        });
  }
}
