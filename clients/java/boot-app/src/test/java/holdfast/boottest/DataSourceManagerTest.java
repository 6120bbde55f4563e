package holdfast.boottest;

import static holdfast.boottest.Shop.bean;

import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;

class DataSourceManagerTest extends TransactionCases {
  DataSourceManagerTest() {
    super(fenced(new DataSourceTransactionManager(bean(DataSource.class))));
  }
}
