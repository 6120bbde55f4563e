package holdfast.boottest;

import static holdfast.boottest.Shop.bean;

import javax.sql.DataSource;
import org.junit.jupiter.api.Nested;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;

/** The managers report a failed commit or rollback in different ways. */
class FencedTransactionsTest {
  @Nested
  class WithJpaManager extends TransactionCases {
    WithJpaManager() {
      super(bean(PlatformTransactionManager.class));
    }
  }

  @Nested
  class WithJdbcManager extends TransactionCases {
    WithJdbcManager() {
      super(fenced(new JdbcTransactionManager(bean(DataSource.class))));
    }
  }

  @Nested
  class WithDataSourceManager extends TransactionCases {
    WithDataSourceManager() {
      super(fenced(new DataSourceTransactionManager(bean(DataSource.class))));
    }
  }
}
