package holdfast.boottest;

import static holdfast.boottest.Shop.bean;

import javax.sql.DataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;

class JdbcManagerTest extends TransactionCases {
  JdbcManagerTest() {
    super(fenced(new JdbcTransactionManager(bean(DataSource.class))));
  }
}
