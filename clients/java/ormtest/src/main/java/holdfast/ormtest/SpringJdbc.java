package holdfast.ormtest;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.JdbcGate;
import holdfast.spring.FencedTransactions;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Function;
import javax.sql.DataSource;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The rows "jdbctemplate" and "mysql-spring". Spring binds the session to the thread. */
class SpringJdbc implements Library, Session {
  private final DataSource pool;
  private final JdbcTemplate jdbc;
  private final AbstractPlatformTransactionManager manager;

  SpringJdbc(DataSource pool) {
    this(pool, new JdbcTransactionManager(pool));
  }

  SpringJdbc(DataSource pool, AbstractPlatformTransactionManager manager) {
    this.pool = pool;
    this.jdbc = new JdbcTemplate(pool);
    this.manager = manager;
  }

  @Override
  public void block(JdbcGate gate, List<Grant> grants, Steps steps) {
    if (grants.isEmpty()) {
      transact(TransactionDefinition.PROPAGATION_REQUIRED, steps);
    } else {
      listen(gate).run(grants.get(0), () -> block(gate, grants.subList(1, grants.size()), steps));
    }
  }

  @Override
  public void lockInside(
      HoldfastClient client, Function<DataSource, JdbcGate> gates, String lock, Steps steps) {
    JdbcGate gate = gates.apply(pool);
    listen(gate);
    lockInTransaction(client, gate, lock, steps);
  }

  final void lockInTransaction(HoldfastClient client, Gate gate, String lock, Steps steps) {
    transact(
        TransactionDefinition.PROPAGATION_REQUIRED,
        outer -> {
          write("plain", "outer");
          try {
            client.runWithLock(
                lock,
                LockOptions.waitForever().arm(gate),
                grant -> transact(TransactionDefinition.PROPAGATION_REQUIRED, steps));
          } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException(e);
          }
        });
  }

  @Override
  public Connection connection() {
    return DataSourceUtils.getConnection(pool);
  }

  @Override
  public void write(String table, String id) {
    jdbc.update("INSERT INTO " + table + " VALUES (?)", id);
  }

  @Override
  public void execute(String sql) {
    jdbc.execute(sql);
  }

  @Override
  public void savepoint(Steps steps) throws SQLException {
    transact(TransactionDefinition.PROPAGATION_NESTED, steps);
  }

  private FencedTransactions listen(JdbcGate gate) {
    FencedTransactions fencing = new FencedTransactions(gate);
    manager.setTransactionExecutionListeners(List.of(fencing));
    return fencing;
  }

  final void transact(int propagation, Steps steps) {
    TransactionTemplate template = new TransactionTemplate(manager);
    template.setPropagationBehavior(propagation);
    template.executeWithoutResult(
        status -> {
          try {
            steps.run(this);
          } catch (SQLException e) {
            throw new UncategorizedSQLException("a step", null, e);
          }
        });
  }
}
