package holdfast.boottest;

import java.util.Map;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.step.Step;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.batch.infrastructure.item.database.Order;
import org.springframework.batch.infrastructure.item.database.builder.JdbcPagingItemReaderBuilder;
import org.springframework.transaction.PlatformTransactionManager;

/** Spring Batch 6's step that reads the numbers up to 50, and writes them in chunks of 10. */
final class CopyStep {
  private CopyStep() {}

  static Step of(
      Bank bank, PlatformTransactionManager manager, boolean skips, Consumer<Integer> writer)
      throws Exception {
    var reader =
        new JdbcPagingItemReaderBuilder<Integer>()
            .name("numbers")
            .dataSource(bank.bean(DataSource.class))
            .selectClause("n")
            .fromClause("generate_series(1, 50) AS n")
            .sortKeys(Map.of("n", Order.ASCENDING))
            .pageSize(10)
            .rowMapper((row, index) -> row.getInt(1))
            .build();
    reader.afterPropertiesSet();
    var step =
        new StepBuilder("copy", bank.bean(JobRepository.class))
            .<Integer, Integer>chunk(10)
            .transactionManager(manager)
            .reader(reader)
            .writer(items -> items.forEach(writer));
    return skips
        ? step.faultTolerant().skip(Exception.class).skipLimit(Integer.MAX_VALUE).build()
        : step.build();
  }
}
