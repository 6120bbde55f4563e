package holdfast.bank;

import java.util.Properties;
import org.springframework.batch.core.converter.DefaultJobParametersConverter;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.launch.support.TaskExecutorJobLauncher;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.stereotype.Component;
import org.springframework.transaction.PlatformTransactionManager;

/** A Spring Batch job. It names only the types that versions 5 and 6 have in the same package. */
@Component
public class StatementBatch {
  private final JobRepository repository;
  private final PlatformTransactionManager manager;

  StatementBatch(JobRepository repository, PlatformTransactionManager manager) {
    this.repository = repository;
    this.manager = manager;
  }

  /** Starts or restarts the job with this name. */
  @SuppressWarnings("removal")
  public void run(String name, Runnable body) {
    var step =
        new StepBuilder("write", repository)
            .tasklet(
                (contribution, chunk) -> {
                  body.run();
                  return null;
                },
                manager)
            .build();
    var launcher = new TaskExecutorJobLauncher();
    launcher.setJobRepository(repository);
    try {
      launcher.afterPropertiesSet();
      launcher.run(
          new JobBuilder(name, repository).start(step).build(),
          new DefaultJobParametersConverter().getJobParameters(new Properties()));
    } catch (Exception e) {
      throw new IllegalStateException("cannot start " + name, e);
    }
  }
}
