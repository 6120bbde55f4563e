package holdfast.boottest;

import holdfast.boottest.Node.Database;
import holdfast.testsupport.Releases;
import holdfast.testsupport.TestDatabase;
import java.nio.file.Files;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.jdbc.core.JdbcTemplate;

/** An application may be upgraded before its gate. */
@Tag("full")
class OlderGateTest {
  @ParameterizedTest
  @CsvSource({"POSTGRES, 0409935", "MYSQL, 0409935", "POSTGRES, 0a285e96", "MYSQL, 0a285e96"})
  void jobIsFencedByAReleasedGate(Database database, String commit) throws Exception {
    boolean postgres = database == Database.POSTGRES;
    String url =
        postgres
            ? TestDatabase.create().jdbcUrl()
            : LedgerFixture.url(LedgerFixture.createDatabase());
    JdbcTemplate admin = Node.direct(url);
    if (postgres) {
      admin.execute(script(commit, "postgresql.sql"));
      admin.batchUpdate(
          "CREATE TABLE note (body text)",
          "CREATE SEQUENCE starts",
          "CREATE PROCEDURE plain() LANGUAGE sql AS $$ " + LedgerFixture.insert("c") + " $$",
          "CREATE PROCEDURE commits() LANGUAGE plpgsql AS $$ BEGIN ASSERT nextval('starts') = 1; COMMIT; END $$");
    } else {
      admin.batchUpdate(
          script(commit, "mysql.sql")
              .replaceAll("(?m)^DELIMITER .*$", "")
              .strip()
              .split("//(\\R|$)"));
      admin.batchUpdate(
          "CREATE PROCEDURE plain() " + LedgerFixture.insert("c"),
          "CREATE PROCEDURE commits() COMMIT");
    }
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 2),
        runner -> runner.withPropertyValues("holdfast.fencing.mode=required"),
        node -> {
          admin.execute(
              postgres
                  ? "SELECT holdfast.holdfast_guard_install('note', '" + node.lock + "')"
                  : "CREATE TRIGGER guard BEFORE INSERT ON note FOR EACH ROW CALL holdfast_guard('"
                      + node.lock
                      + "')");
          node.job(
              () -> {
                node.jdbc.execute("TRUNCATE note");
                node.write("a");
                node.transact(() -> node.write("b"));
                node.jdbc.execute("CALL plain()");
                node.jdbc.execute("CALL commits()");
                node.takeOver();
                node.stale(() -> node.write("late"));
              });
          node.assertNotes("a", "b", "c");
        });
  }

  private static String script(String commit, String name) throws Exception {
    String path = "clients/java/holdfast-client/src/main/resources/holdfast/jdbc/" + name;
    return Files.readString(Releases.tree(commit).resolve(path));
  }
}
