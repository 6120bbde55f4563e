package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.boottest.Node.Database;
import java.sql.Connection;
import java.util.List;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * Each node has its own database user. A successor could not end a joined connection, and failed.
 */
@Tag("full")
@ExtendWith(OutputCaptureExtension.class)
class RightsTest {
  /** What the job has while it hangs. */
  enum Holding {
    NOTHING,
    CONNECTION,
    TRANSACTION
  }

  @ParameterizedTest
  @CsvSource({
    "POSTGRES, pg_signal_backend, NOTHING",
    "POSTGRES, pg_signal_backend, TRANSACTION",
    "POSTGRES, '', NOTHING",
    "POSTGRES, '', CONNECTION",
    "MYSQL, '', NOTHING",
    "MYSQL, '', CONNECTION"
  })
  void successorTakesOverFromAHungJob(Database database, String rights, Holding holding) {
    String url = database.create();
    String first = createUser(database, url, rights);
    String second = createUser(database, url, rights);
    Node.onTwo(
        url,
        () -> Node.hikari(first, 2),
        () -> Node.hikari(second, 2),
        (node, other) -> {
          Consumer<JdbcTemplate> work =
              jdbc -> {
                jdbc.update(LedgerFixture.insert("a"));
                Node.overrun();
                Threads.onAnotherThread(() -> other.job(node.lock, () -> other.write("next")));
                jdbc.update(LedgerFixture.insert("late"));
              };
          Runnable job =
              switch (holding) {
                case NOTHING -> () -> work.accept(node.jdbc);
                case TRANSACTION -> () -> node.transact(() -> work.accept(node.jdbc));
                case CONNECTION ->
                    () ->
                        node.jdbc.execute(
                            (Connection connection) -> {
                              work.accept(
                                  new JdbcTemplate(
                                      new SingleConnectionDataSource(connection, true)));
                              return true;
                            });
              };
          node.job(() -> node.stale(job));
          assertEquals(
              holding == Holding.TRANSACTION ? List.of("next") : List.of("a", "next"),
              LedgerFixture.notes(node.outside));
        });
  }

  // A frozen process cannot leave, so it must not be joined between its statements.
  @ParameterizedTest
  @CsvSource({"'', 0", "pg_signal_backend, 0", "'pg_signal_backend, pg_read_all_stats', 1"})
  void connectionStaysJoinedOnlyIfOtherRolesCanEndIt(String rights, int joined) {
    String url = Database.POSTGRES.create();
    String first = createUser(Database.POSTGRES, url, rights);
    createUser(Database.POSTGRES, url, rights);
    Node.run(
        true,
        url,
        () -> Node.hikari(first, 1),
        runner -> runner,
        node -> {
          node.job(
              () -> {
                node.jdbc.execute("DO $$ BEGIN " + LedgerFixture.insert("a") + "; COMMIT; END $$");
                node.jdbc.execute("VACUUM note");
                assertEquals(
                    joined, node.jdbc.queryForList("TABLE holdfast.holdfast_join_session").size());
              });
          node.assertNotes("a");
        });
  }

  // Carrying preceded SET ROLE, and so fixed the isolation level. After it, the rights were
  // missing.
  @Test
  void jobThatCarriesMaySelectARoleWithoutRightsToTheGate() {
    String url = Database.POSTGRES.create();
    String role = createUser(Database.POSTGRES, url, "").replaceFirst(".*user=", "") + "_writer";
    Node.direct(url).execute("CREATE ROLE " + role + "; GRANT INSERT ON note TO " + role);
    String insert =
        "INSERT INTO note VALUES (current_user || ' ' || current_setting('transaction_isolation'))";
    Node.onBoth(
        url,
        () -> Node.hikari(url, 1),
        UnaryOperator.identity(),
        node -> {
          node.job(
              () -> {
                node.transact(
                    () ->
                        List.of(
                                "SET LOCAL ROLE " + role,
                                "SET LOCAL work_mem = '8MB'; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
                                insert)
                            .forEach(node.jdbc::execute));
                List.of("SET ROLE " + role, insert, "RESET ROLE").forEach(node.jdbc::execute);
              });
          node.assertNotes(role + " read committed", role + " serializable");
        });
  }

  @Test
  void roleThatOnlyRunsMigrationsDoesNotSlowJobsDown(CapturedOutput log) {
    String url = Database.POSTGRES.create();
    String application = createUser(Database.POSTGRES, url, "");
    String owner = createUser(Database.POSTGRES, url, "").replaceFirst(".*user=", "");
    Node.direct(url).execute("ALTER TABLE holdfast.holdfast_gate_mark OWNER TO " + owner);
    Node.run(
        true,
        url,
        () -> Node.hikari(application, 1),
        UnaryOperator.identity(),
        node -> node.job(() -> node.write("a")));
    assertFalse(log.getAll().contains("falling back"));
  }

  @Test
  void roleThatWritesAllDataSlowsJobsDownUntilItMayEndThem(CapturedOutput log) {
    String url = Database.POSTGRES.create();
    String application = createUser(Database.POSTGRES, url, "");
    String other = "writer_" + UUID.randomUUID().toString().substring(0, 8);
    Runnable job =
        () ->
            Node.run(
                true,
                url,
                () -> Node.hikari(application, 1),
                UnaryOperator.identity(),
                node -> node.job(() -> node.write("a")));
    JdbcTemplate admin = Node.direct(url);
    admin.execute("CREATE ROLE " + other + " LOGIN IN ROLE pg_write_all_data");
    try {
      job.run();
      String before = log.getAll();
      assertTrue(before.contains("falling back"));
      admin.execute("GRANT pg_signal_backend, pg_read_all_stats TO " + other);
      job.run();
      assertFalse(log.getAll().substring(before.length()).contains("falling back"));
    } finally {
      admin.execute("DROP ROLE " + other); // it has its rights in every database
    }
  }

  /** Returns the address for a new user who may use the gate and the table note. */
  static String createUser(Database database, String url, String rights) {
    String name = "node_" + UUID.randomUUID().toString().substring(0, 8);
    JdbcTemplate admin = Node.direct(url);
    if (database == Database.POSTGRES) {
      admin.batchUpdate(
          "CREATE ROLE " + name + " LOGIN" + (rights.isEmpty() ? "" : " IN ROLE " + rights),
          "GRANT USAGE ON SCHEMA holdfast TO " + name,
          "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast, public TO "
              + name,
          "GRANT EXECUTE ON ALL ROUTINES IN SCHEMA holdfast TO " + name);
    } else {
      String account = name + "@'127.0.0.1'";
      admin.batchUpdate(
          "CREATE USER " + account,
          "GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON * TO " + account);
    }
    return url.replaceFirst("user=.*", "user=" + name);
  }
}
