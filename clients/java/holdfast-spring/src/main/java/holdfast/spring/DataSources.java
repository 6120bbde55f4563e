package holdfast.spring;

import java.util.Optional;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Looks through Spring's wrappers of a data source. */
final class DataSources {
  private DataSources() {}

  /** Returns the data source under which a transaction manager binds its connection. */
  static DataSource resource(DataSource dataSource) {
    return dataSource instanceof TransactionAwareDataSourceProxy proxy
            && proxy.getTargetDataSource() != null
        ? proxy.getTargetDataSource()
        : dataSource;
  }

  /** Returns whether the database depends on the state of the thread. */
  static boolean isRouted(@Nullable DataSource dataSource) {
    return dataSource instanceof AbstractRoutingDataSource
        || (dataSource instanceof DelegatingDataSource outer
            && isRouted(outer.getTargetDataSource()));
  }

  /** Returns the proxy that delays the choice of a database until the first statement. */
  static Optional<LazyConnectionDataSourceProxy> lazyRouting(@Nullable DataSource dataSource) {
    if (dataSource instanceof LazyConnectionDataSourceProxy lazy && isRouted(lazy)) {
      return Optional.of(lazy);
    }
    return dataSource instanceof DelegatingDataSource outer
        ? lazyRouting(outer.getTargetDataSource())
        : Optional.empty();
  }
}
