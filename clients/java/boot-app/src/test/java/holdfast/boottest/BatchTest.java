package holdfast.boottest;

import static holdfast.boottest.Bank.NEW;
import static holdfast.boottest.Bank.NORTH;
import static holdfast.boottest.Bank.OLD;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.testsupport.TestServer;
import java.util.List;
import java.util.Properties;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.batch.core.converter.DefaultJobParametersConverter;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.launch.support.TaskExecutorJobLauncher;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A chunk step that loses its lock ends, and its restart writes each remaining item once. */
class BatchTest {
  enum Moment {
    IN_A_CHUNK,
    AFTER_THE_LAST_WRITE,
    AT_THE_COMMIT,
    BETWEEN_CHUNKS
  }

  @AfterEach
  void emptyTables() {
    NORTH.takeAudit();
  }

  @ParameterizedTest
  @CsvSource({
    "IN_A_CHUNK, true, true",
    "AFTER_THE_LAST_WRITE, false, true",
    "AFTER_THE_LAST_WRITE, true, true",
    "AT_THE_COMMIT, true, true",
    "AT_THE_COMMIT, false, false",
    "BETWEEN_CHUNKS, true, true"
  })
  void noItemIsLost(Moment moment, boolean skips, boolean jpa) {
    for (Bank bank : List.of(OLD, NEW)) {
      String name = TestServer.uniqueName();
      // The second pool does not share its transactions with the job repository.
      var jdbc = jpa ? bank.jdbc : new JdbcTemplate(bank.reportPool());
      var manager =
          jpa
              ? bank.bean(PlatformTransactionManager.class)
              : new DataSourceTransactionManager(bank.reportPool());
      Consumer<Integer> write = item -> jdbc.update("INSERT INTO audit VALUES (?)", item);
      String status = run(bank, name, manager, skips, write.andThen(loseLock(bank, moment)));
      if (bank == NEW) {
        assertEquals("FAILED", status);
        assertEquals(
            moment == Moment.BETWEEN_CHUNKS ? 30 : 20, NORTH.execute("TABLE audit").size());
        status = run(bank, name, manager, /* skips= */ false, write);
      }
      assertEquals("COMPLETED", status);
      assertEquals(50, NORTH.takeAudit().size());
    }
  }

  private static Consumer<Integer> loseLock(Bank bank, Moment moment) {
    Consumer<Moment> reached =
        now -> {
          if (now == moment) {
            bank.supersede();
          }
        };
    var hooks =
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean readOnly) {
            reached.accept(Moment.AT_THE_COMMIT);
          }

          @Override
          public void afterCommit() {
            reached.accept(Moment.BETWEEN_CHUNKS);
          }
        };
    return item -> {
      if (item == 25) {
        reached.accept(Moment.IN_A_CHUNK);
      } else if (item == 30) {
        reached.accept(Moment.AFTER_THE_LAST_WRITE);
        TransactionSynchronizationManager.registerSynchronization(hooks);
      }
    };
  }

  @SuppressWarnings("removal")
  private static String run(
      Bank bank,
      String name,
      PlatformTransactionManager manager,
      boolean skips,
      Consumer<Integer> writer) {
    JobRepository repository = bank.bean(JobRepository.class);
    var launcher = new TaskExecutorJobLauncher();
    launcher.setJobRepository(repository);
    bank.jobs.interest(
        () ->
            assertDoesNotThrow(
                () -> {
                  launcher.afterPropertiesSet();
                  launcher.run(
                      new JobBuilder(name, repository)
                          .start(CopyStep.of(bank, manager, skips, writer))
                          .build(),
                      new DefaultJobParametersConverter().getJobParameters(new Properties()));
                }));
    return NORTH
        .execute("SELECT status FROM batch_job_execution ORDER BY job_execution_id DESC")
        .get(0);
  }
}
