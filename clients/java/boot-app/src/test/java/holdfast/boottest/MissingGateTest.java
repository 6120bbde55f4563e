package holdfast.boottest;

import static holdfast.boottest.LedgerFixture.assertInvalid;
import static holdfast.boottest.LedgerFixture.insert;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.boottest.Node.Database;
import holdfast.testsupport.TestDatabase;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** A job wrote to a database that could not fence it, and the starter only logged a warning. */
class MissingGateTest {
  @ParameterizedTest
  @EnumSource
  void jobMayOnlyReadADatabaseWithoutAGate(Database database) {
    boolean postgres = database == Database.POSTGRES;
    String url =
        postgres
            ? TestDatabase.create().jdbcUrl()
            : LedgerFixture.url(LedgerFixture.createDatabase());
    Node.direct(url)
        .batchUpdate(
            "CREATE TABLE IF NOT EXISTS note (body varchar(50))",
            postgres
                ? "CREATE FUNCTION writes() RETURNS int LANGUAGE sql AS $$ "
                    + insert("hidden")
                    + " RETURNING 1 $$"
                : "CREATE FUNCTION writes() RETURNS int DETERMINISTIC BEGIN "
                    + insert("hidden")
                    + "; RETURN 1; END");
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 2),
        runner -> runner.withPropertyValues("holdfast.fencing.optional=mail-*"),
        node -> {
          String remedy = "holdfast.fencing.optional=" + node.lock;
          node.job(
              () -> {
                assertEquals(0, node.count());
                node.transact(() -> assertEquals(0, node.count()));
                assertInvalid(remedy, () -> node.write("alone"));
                assertInvalid(remedy, () -> node.transact(() -> node.write("in a transaction")));
                assertInvalid(remedy, () -> node.jdbc.execute("SELECT 1; " + insert("script")));
                assertInvalid(remedy, () -> node.jdbc.execute("SELECT writes()"));
                assertInvalid(remedy, () -> node.jdbc.execute("BEGIN pay(1); END;"));
                if (postgres) {
                  assertInvalid(remedy, () -> UnwrappedConnectionTest.copyIn(node, "copy"));
                  assertInvalid(
                      remedy,
                      () -> node.transact(() -> UnwrappedConnectionTest.copyIn(node, "copy")));
                  assertInvalid(
                      remedy,
                      () -> node.transact(() -> UnwrappedConnectionTest.write(node, "unwrapped")));
                  assertEquals(0, UnwrappedConnectionTest.copyOut(node));
                  assertInvalid(
                      remedy, () -> node.transact(() -> node.jdbc.execute("SELECT writes()")));
                }
                assertEquals(0, node.count());
              });
          node.job("mail-" + node.lock, () -> node.write("optional"));
          node.write("without a lock");
          node.assertNotes("optional", "without a lock");
        });
  }

  @Test
  void queryInASnapshotFromBeforeTheLockIsRefused() {
    OtherLocksTest.onNode(
        node -> {
          Runnable job = () -> node.job(() -> assertEquals(0, node.count()));
          var transactions =
              new TransactionTemplate(new JdbcTransactionManager(node.jdbc.getDataSource()));
          transactions.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
          transactions.executeWithoutResult(status -> job.run());
          assertInvalid(
              "take the lock first",
              () ->
                  transactions.executeWithoutResult(
                      status -> {
                        node.count();
                        job.run();
                      }));
        });
  }

  @Test
  void jobThatMayNotUseTheGateIsRefused() {
    String url = Database.POSTGRES.create();
    String application = RightsTest.createUser(Database.POSTGRES, url, "");
    String role = application.replaceFirst(".*user=", "");
    Node.run(
        true,
        url,
        () -> Node.hikari(application, 2),
        runner -> runner,
        node -> {
          node.job(() -> node.write("a"));
          node.outside.execute("REVOKE USAGE ON SCHEMA holdfast FROM " + role);
          assertInvalid("optional=" + node.lock, () -> node.job(() -> node.write("denied")));
          node.assertNotes("a");
        });
  }
}
