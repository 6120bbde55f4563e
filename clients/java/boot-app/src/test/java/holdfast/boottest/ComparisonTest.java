package holdfast.boottest;

import static holdfast.boottest.Bank.NEW;
import static holdfast.boottest.Bank.NORTH;
import static holdfast.boottest.Bank.OLD;
import static holdfast.boottest.Bank.inSouth;
import static holdfast.boottest.Bank.takePostings;
import static holdfast.boottest.Threads.onAnotherThread;
import static holdfast.testsupport.TestServer.until;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.RefusedException;
import holdfast.bank.BankController;
import holdfast.bank.BankJobs;
import holdfast.bank.Posting;
import holdfast.bank.StatementBatch;
import holdfast.spring.Fencing;
import holdfast.testsupport.TestServer;
import io.micrometer.core.instrument.MeterRegistry;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.postgresql.PGConnection;
import org.springframework.context.annotation.Bean;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.task.support.TaskExecutorAdapter;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.TransientDataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Runs each scenario on ShedLock's JDBC provider and on the starter. The databases must end up the
 * same, except for stale commits.
 */
@Tag("full")
class ComparisonTest {
  enum Writer {
    TRANSACTIONAL_JOB,
    JPA,
    AUTOCOMMIT,
    FUNCTION,
    TENANT_SELECTED_FIRST,
    TENANT_SELECTED_LATE,
    OWN_MANAGER,
    SECOND_POOL,
    ENTITY_TRANSACTION,
    COPY,
    AUTOCOMMIT_COPY,
    PROCEDURE,
    SCRIPT,
    SCRIPT_IN_A_TRANSACTION,
    UPDATABLE_RESULT,
    ASYNC_HELPER,
    INNER_JOB,
    JOB_IN_A_TRANSACTION
  }

  @BeforeAll
  static void createRoutines() {
    NORTH.execute(
        """
        CREATE FUNCTION post(note text) RETURNS void LANGUAGE sql
          AS 'INSERT INTO posting VALUES (gen_random_uuid(), note)';
        CREATE PROCEDURE post_and_commit(note text) LANGUAGE plpgsql
          AS 'BEGIN PERFORM post(note); COMMIT; END'""");
  }

  @AfterEach
  void nothingIsLeft() {
    assertEquals("[] []", takePostings());
    assertEquals(List.of(), Grant.allCurrent());
    assertEquals(0, NEW.bean(MeterRegistry.class).get("holdfast.locks.held").gauge().value());
  }

  @ParameterizedTest
  @EnumSource
  void onlyAStaleCommitDiffers(Writer writer) {
    boolean south = writer.name().startsWith("TENANT");
    assertOnBoth(south ? "[] [job]" : "[job] []", bank -> write(bank, writer, () -> {}));

    write(OLD, writer, OLD::takeOver);
    assertEquals(south ? "[next] [job, next]" : "[job, next] [next]", takePostings());
    assertFalse(
        assertStale(() -> write(NEW, writer, NEW::takeOver))
            instanceof TransientDataAccessException);
    assertEquals("[next] [next]", takePostings());
  }

  /** Runs a job that writes the posting "job", and pauses before its commit. */
  private static void write(Bank bank, Writer writer, Runnable pause) {
    BankJobs jobs = bank.jobs;
    Runnable insert = () -> bank.insert("job");
    Runnable script = () -> bank.jdbc.execute("SELECT post('job'); COMMIT;");
    Runnable persist = () -> bank.persist("job");
    switch (writer) {
      case TRANSACTIONAL_JOB -> jobs.interestInTransaction(steps(insert, pause));
      case JPA -> jobs.interest(() -> bank.transact(persist, pause));
      case AUTOCOMMIT -> jobs.interest(steps(pause, insert));
      case FUNCTION -> jobs.interest(steps(pause, () -> bank.jdbc.execute("SELECT post('job')")));
      case TENANT_SELECTED_FIRST ->
          jobs.interest(() -> inSouth(() -> bank.transact(persist, pause)));
      case TENANT_SELECTED_LATE -> jobs.interest(() -> bank.transact(() -> inSouth(insert), pause));
      case OWN_MANAGER -> jobs.interest(() -> withOwnManager(bank.bean(DataSource.class), pause));
      case SECOND_POOL -> jobs.interest(() -> withOwnManager(bank.reportPool(), pause));
      case ENTITY_TRANSACTION -> jobs.interest(() -> withEntityTransaction(bank, pause));
      case COPY -> jobs.interest(() -> bank.transact(pause, () -> copy(bank)));
      case AUTOCOMMIT_COPY -> jobs.interest(steps(pause, () -> copy(bank)));
      case PROCEDURE ->
          jobs.interest(steps(pause, () -> bank.jdbc.execute("CALL post_and_commit('job')")));
      case SCRIPT -> jobs.interest(steps(pause, script));
      case SCRIPT_IN_A_TRANSACTION -> jobs.interestInTransaction(steps(pause, script));
      case UPDATABLE_RESULT -> jobs.interest(() -> insertRow(bank, pause));
      case ASYNC_HELPER -> jobs.interest(() -> jobs.help(steps(insert, pause)).join());
      case INNER_JOB -> jobs.interest(() -> jobs.fees(() -> bank.transact(persist, pause)));
      case JOB_IN_A_TRANSACTION ->
          bank.transact(
              () -> bank.jdbc.execute("TABLE posting"), () -> jobs.interest(persist), pause);
    }
  }

  @Test
  void itemsAreCommittedOrSkippedInsideAnOpenTransaction() {
    assertOnBoth(
        "[a, c, outer] []",
        bank ->
            bank.jobs.interestInTransaction(
                () -> {
                  bank.insert("outer");
                  for (String item : List.of("a", "b", "c")) {
                    bank.transactions()
                        .executeWithoutResult(
                            status -> {
                              bank.insert(item);
                              if (item.equals("b")) {
                                status.setRollbackOnly();
                              }
                            });
                  }
                }));
  }

  @Test
  void loopContinuesAfterAnItemThatHasCaughtItsError() {
    assertOnBoth(
        "[second] []",
        bank ->
            bank.jobs.interest(
                () -> {
                  bank.transact(
                      () -> bank.insert("first"),
                      () -> assertThrows(DataAccessException.class, () -> bank.insert(null)));
                  bank.transact(() -> bank.insert("second"), () -> bank.jdbc.execute("COMMIT"));
                }));
  }

  @Test
  void jobHasNoTimeLimitsAndItsOwnIsolation() {
    String settings =
        "SELECT post(concat_ws(' ', current_setting('idle_in_transaction_session_timeout'),"
            + " current_setting('lock_timeout'), current_setting('transaction_isolation')))";
    assertOnBoth(
        "[0 0 serializable] []",
        bank ->
            bank.jobs.interestInTransaction(
                () -> {
                  bank.jdbc.execute("SET LOCAL work_mem = '8MB'");
                  bank.jdbc.execute("SET LOCAL ROLE pg_write_all_data");
                  bank.jdbc.execute("/* first */ SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
                  bank.jdbc.execute(settings);
                }));
  }

  @Test
  void statementsThatNeedAutocommitStillRun() {
    assertOnBoth(
        "[5 rows, called] []",
        bank ->
            bank.jobs.interest(
                () -> {
                  bank.jdbc.execute("VACUUM posting");
                  bank.jdbc.execute("CALL post_and_commit('called')");
                  bank.jdbc.execute("BEGIN; SELECT post('undone'); ROLLBACK");
                  assertThrows(DataAccessException.class, () -> bank.insert(null));
                  var paging = new JdbcTemplate(bank.bean(DataSource.class));
                  paging.setFetchSize(2);
                  bank.insert(paging.queryForList("SELECT generate_series(1, 5)").size() + " rows");
                }));
  }

  @Test
  void poolKeepsItsMetersAndEvicts() throws SQLException {
    for (Bank bank : List.of(OLD, NEW)) {
      Connection connection = bank.pool("northPool").getConnection();
      var active = bank.bean(MeterRegistry.class).get("jdbc.connections.active");
      assertTrue(active.gauges().stream().anyMatch(gauge -> gauge.value() > 0));
      Connection physical = connection.unwrap(Connection.class);
      bank.pool("northPool").evictConnection(connection);
      until("the eviction", () -> assertDoesNotThrow(physical::isClosed));
    }
  }

  @Test
  void transactionMayCallAJobRepeatedly() {
    assertOnBoth(
        "[job, job, job] []",
        bank -> {
          Runnable job = () -> bank.jobs.interest(() -> bank.insert("job"));
          bank.transact(job, job, () -> bank.transact(job));
        });
  }

  @Test
  void manyJobsSetNoLimitsOnTheirCaller() {
    var executor = new DefaultLockingTaskExecutor(NEW.bean(LockProvider.class));
    Duration limit = Duration.ofMinutes(10);
    NEW.transact(
        () -> NEW.jdbc.execute("TABLE posting"),
        () -> {
          for (int i = 0; i < 34; i++) {
            executor.executeWithLock(
                steps(),
                new LockConfiguration(Instant.now(), "customer/" + i, limit, Duration.ZERO));
          }
          assertTrue(Grant.current("customer/0").remaining().compareTo(limit) > 0);
          assertEquals(
              "1d",
              NEW.jdbc.queryForObject(
                  "SELECT current_setting('idle_in_transaction_session_timeout')", String.class));
        });
  }

  @Test
  void helperWithItsOwnLockOutlivesAStaleJob() {
    assertOnBoth(
        "[fees, next] [next]",
        bank -> {
          Runnable fees = () -> bank.jobs.fees(() -> bank.insert("fees"));
          bank.jobs.interest(steps(bank::takeOver, () -> bank.jobs.help(fees).join()));
        });
  }

  @Test
  void helperOutlivesItsJobAndTheNextRun() {
    assertOnBoth(
        "[helper, next] []",
        bank -> {
          var written = new CompletableFuture<Boolean>();
          var resume = new CompletableFuture<Boolean>();
          var helper = new AtomicReference<CompletableFuture<Boolean>>();
          Runnable slow =
              steps(() -> bank.insert("helper"), () -> written.complete(true), resume::join);
          bank.jobs.interest(
              () -> {
                helper.set(bank.jobs.help(slow));
                CompletableFuture.anyOf(written, helper.get()).join();
              });
          bank.jobs.interest(() -> bank.insert("next"));
          resume.complete(true);
          helper.get().join();
        });
  }

  // The server has one thread, on which the first request left its grant.
  @Test
  void lockOfOneRequestDoesNotFenceTheNext() {
    assertOnBoth(
        "[next, request] [next]",
        bank -> {
          assertEquals(200, bank.request("POST", "/interest"));
          bank.takeOver();
          assertEquals(200, bank.request("POST", "/postings"));
          bank.bean(BankController.class).takeLock().unlock();
        });
  }

  @Test
  void batchJobRecordsItsRefusalAndRestarts() {
    assertOnBoth(
        "[job] []", bank -> runBatch(bank, TestServer.uniqueName(), () -> bank.persist("job")));

    String latest = "SELECT status FROM batch_job_execution ORDER BY job_execution_id DESC LIMIT 1";
    runBatch(NEW, "refused", steps(() -> NEW.insert("stale"), NEW::takeOver));
    assertEquals(List.of("FAILED"), NORTH.execute(latest));
    runBatch(NEW, "refused", () -> NEW.persist("again"));
    assertEquals(List.of("COMPLETED"), NORTH.execute(latest));
    assertEquals("[again, next] [next]", takePostings());
  }

  @Test
  void staleJobCommitsOnlyInAnUnfencedScope() {
    var executor = new TaskExecutorAdapter(Threads::onAnotherThread);
    executor.setTaskDecorator(Fencing.taskDecorator());
    Runnable stale = () -> NEW.insert("stale");
    NEW.jobs.interest(
        () -> {
          NEW.takeOver();
          Fencing.runUnfenced(() -> NEW.transact(() -> NEW.persist("failure")));
          assertStale(() -> executor.execute(stale));
          assertStale(() -> NEW.transact(() -> assertStale(stale)));
        });
    assertEquals("[failure, next] [next]", takePostings());

    MeterRegistry meters = NEW.bean(MeterRegistry.class);
    assertTrue(meters.get("holdfast.gate.refusals").functionCounter().count() > 0);
    assertTrue(meters.get("holdfast.locks.losses").functionCounter().count() > 0);
    assertTrue(meters.get("holdfast.locks.waits").functionTimer().count() > 0);
  }

  @Test
  void nodesOfNeighbouringReleasesExcludeEachOther() {
    StarterTest.RUNNER
        .withPropertyValues(Bank.sameService(), "holdfast.shedlock.keep-old-provider=true")
        .withBean(DataSource.class, () -> new DriverManagerDataSource(NORTH.jdbcUrl()))
        .withUserConfiguration(OldProvider.class)
        .run(
            context -> {
              BankJobs both = context.getBean(BankJobs.class);
              for (BankJobs other : List.of(OLD.jobs, NEW.jobs)) {
                assertExcludes(other, both);
                assertExcludes(both, other);
              }
              // JPA binds its connection like this, and the old provider tried to unlock on it.
              DataSource dataSource = context.getBean(DataSource.class);
              Connection closed = dataSource.getConnection();
              closed.close();
              TransactionSynchronizationManager.bindResource(
                  dataSource, new ConnectionHolder(closed));
              try {
                assertExcludes(both, OLD.jobs);
              } finally {
                TransactionSynchronizationManager.unbindResource(dataSource);
              }
              assertExcludes(OLD.jobs, both);
            });
  }

  static class OldProvider {
    @Bean
    LockProvider lockProvider(DataSource dataSource) {
      return new JdbcTemplateLockProvider(dataSource);
    }
  }

  @Test
  @Tag("server")
  void outageLowersOnlyTheServicesOwnHealth() {
    String path = "/actuator/health/holdfast";
    Bank.SERVER.pause();
    try {
      assertTrue(NEW.get(path).contains("DEGRADED"));
      assertEquals(200, OLD.request("GET", "/actuator/health"));
      assertEquals(200, NEW.request("GET", "/actuator/health"));
    } finally {
      Bank.SERVER.resume();
    }
    until("the service to be healthy", () -> NEW.get(path).contains("UP"));
  }

  private static void assertExcludes(BankJobs holder, BankJobs other) {
    holder.interest(
        () -> {
          LockExtender.extendActiveLock(Duration.ofHours(1), Duration.ZERO);
          onAnotherThread(() -> other.interest(() -> OLD.insert("overlap")));
          OLD.insert("ran");
        });
    assertEquals("[ran] []", takePostings());
  }

  private static void runBatch(Bank bank, String name, Runnable body) {
    bank.jobs.interest(() -> bank.bean(StatementBatch.class).run(name, body));
  }

  private static void withOwnManager(DataSource dataSource, Runnable pause) {
    new TransactionTemplate(new DataSourceTransactionManager(dataSource))
        .executeWithoutResult(
            status -> {
              Bank.insert(new JdbcTemplate(dataSource), "job");
              pause.run();
            });
  }

  private static void withEntityTransaction(Bank bank, Runnable pause) {
    try (EntityManager manager = bank.bean(EntityManagerFactory.class).createEntityManager()) {
      manager.getTransaction().begin();
      manager.persist(Posting.of("job"));
      pause.run();
      manager.getTransaction().commit();
    }
  }

  private static void insertRow(Bank bank, Runnable pause) {
    try (Connection pooled = bank.reportPool().getConnection()) {
      Connection connection = pooled.getMetaData().getConnection();
      connection.setAutoCommit(true);
      ResultSet rows =
          connection
              .createStatement(ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_UPDATABLE)
              .executeQuery("SELECT * FROM posting");
      rows.moveToInsertRow();
      rows.updateString("id", "1");
      rows.updateString("note", "job");
      pause.run();
      rows.insertRow();
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  private static void copy(Bank bank) {
    bank.jdbc.execute(
        (Connection connection) -> {
          var copy =
              connection.unwrap(PGConnection.class).getCopyAPI().copyIn("COPY posting FROM STDIN");
          byte[] row = "1\tjob\n".getBytes(UTF_8);
          copy.writeToCopy(row, 0, row.length);
          return copy.endCopy();
        });
  }

  private static Runnable steps(Runnable... steps) {
    return () -> List.of(steps).forEach(Runnable::run);
  }

  static void assertOnBoth(String postings, Consumer<Bank> scenario) {
    scenario.accept(OLD);
    assertEquals(postings, takePostings(), "with the JDBC provider");
    scenario.accept(NEW);
    assertEquals(postings, takePostings(), "with Holdfast");
  }

  /**
   * After a slow reply, the client reconnects and renews early, and so learns of the loss itself.
   */
  static RuntimeException assertStale(Runnable work) {
    RuntimeException error = assertThrows(RuntimeException.class, work::run);
    if (!(NestedExceptionUtils.getMostSpecificCause(error) instanceof LockLostException)) {
      assertEquals("stale", RefusedException.find(error).orElseThrow(() -> error).kind());
    }
    return error;
  }
}
