package holdfast.boottest;

import static holdfast.boottest.Shop.DATABASE;
import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.UnavailableException;
import holdfast.bank.BankJobs;
import holdfast.jdbc.PostgresGate;
import holdfast.spring.FencedTransactions;
import holdfast.testsupport.TestServer;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** An application that routes read-only transactions to a streaming replica. */
class ReplicaTest {
  @Test
  void readUnderTheLockSeesEarlierWrites() throws Exception {
    var replica = new JdbcTemplate(new DriverManagerDataSource(DATABASE.replicaJdbcUrl()));
    var routing =
        new LazyConnectionDataSourceProxy(new DriverManagerDataSource(DATABASE.jdbcUrl()));
    routing.setReadOnlyDataSource(replica.getDataSource());
    var fencing = new FencedTransactions(new PostgresGate(routing));
    var manager = new JdbcTransactionManager(routing);
    manager.addListener(fencing);
    var reads = new TransactionTemplate(manager);
    reads.setReadOnly(true);
    reads.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
    awaitReplay();

    replica.execute("SELECT pg_wal_replay_pause()");
    DATABASE.execute("INSERT INTO audit VALUES ('earlier')");
    LockOptions options = LockOptions.waitForever().arm(fencing.gate());
    try (Grant grant = Shop.bean(HoldfastClient.class).acquire(Shop.LOCK, options)) {
      var later = CompletableFuture.delayedExecutor(300, TimeUnit.MILLISECONDS);
      later.execute(() -> replica.execute("SELECT pg_wal_replay_resume()"));
      String query = "SELECT entry FROM audit WHERE pg_is_in_recovery()";
      TestServer.until(
          "a read that the replica's lag does not fail",
          () -> {
            try {
              assertEquals(
                  List.of("earlier"),
                  fencing.call(
                      grant,
                      () ->
                          reads.execute(
                              status ->
                                  new JdbcTemplate(routing).queryForList(query, String.class))));
              return true;
            } catch (UnavailableException e) {
              return false;
            }
          });
    } finally {
      DATABASE.takeAudit();
    }
  }

  @Test
  void starterRefusesAReplicaOnlyWhileItLags() {
    var replica = new JdbcTemplate(new DriverManagerDataSource(DATABASE.replicaJdbcUrl()));
    var routing =
        new LazyConnectionDataSourceProxy(new DriverManagerDataSource(DATABASE.jdbcUrl()));
    routing.setReadOnlyDataSource(replica.getDataSource());
    awaitReplay();
    StarterTest.RUNNER
        .withBean(DataSource.class, () -> routing)
        .withPropertyValues("holdfast.fencing.mode=required")
        .run(
            context -> {
              var jdbc = new JdbcTemplate(context.getBean(DataSource.class));
              var reads = new TransactionTemplate(new JdbcTransactionManager(jdbc.getDataSource()));
              reads.setReadOnly(true);
              Supplier<Boolean> read =
                  () ->
                      reads.execute(
                          status ->
                              jdbc.queryForObject("SELECT pg_is_in_recovery()", Boolean.class));
              replica.execute("SELECT pg_wal_replay_pause()");
              until(
                  "the pause",
                  () ->
                      "paused"
                          .equals(
                              replica.queryForObject(
                                  "SELECT pg_get_wal_replay_pause_state()", String.class)));
              context
                  .getBean(BankJobs.class)
                  .fees(
                      () -> {
                        try {
                          Shop.assertMentions(
                              "the replica lacks",
                              assertThrows(DataAccessException.class, read::get));
                        } finally {
                          replica.execute("SELECT pg_wal_replay_resume()");
                        }
                        awaitReplay();
                        assertTrue(read.get());
                      });
            });
  }

  private static void awaitReplay() {
    String position = DATABASE.execute("SELECT pg_current_wal_flush_lsn()").get(0);
    String current = "SELECT pid FROM pg_stat_replication WHERE replay_lsn >= '" + position + "'";
    TestServer.until("the replica", () -> !DATABASE.execute(current).isEmpty());
  }
}
