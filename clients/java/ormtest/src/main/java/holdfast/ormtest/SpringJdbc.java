package holdfast.ormtest;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.PostgresGate;
import holdfast.spring.FencedTransactions;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The row "jdbctemplate". Spring binds the session to the thread. */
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
  public void block(PostgresGate gate, Grant grant, Steps steps) {
    listen(gate).run(grant, () -> transact(TransactionDefinition.PROPAGATION_REQUIRED, steps));
  }

  @Override
  public void lockInside(HoldfastClient client, String lock, Steps steps) {
    PostgresGate gate = new PostgresGate(pool);
    listen(gate);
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

  private FencedTransactions listen(PostgresGate gate) {
    FencedTransactions fencing = new FencedTransactions(gate);
    manager.setTransactionExecutionListeners(List.of(fencing));
    return fencing;
  }

  private void transact(int propagation, Steps steps) {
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
