package holdfast.ormtest;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.JdbcGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** JdbcTemplate under a transaction manager. Spring binds the session to the thread. */
class SpringJdbc implements Session {
  private final DataSource pool;
  private final JdbcTemplate jdbc;
  private final AbstractPlatformTransactionManager manager;
  private Consumer<Grant> binder = grant -> {};

  SpringJdbc(DataSource pool) {
    this(pool, new JdbcTransactionManager(pool));
  }

  SpringJdbc(DataSource pool, AbstractPlatformTransactionManager manager) {
    this.pool = pool;
    this.jdbc = new JdbcTemplate(pool);
    this.manager = manager;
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

  /** Sets how a further grant comes to fence the thread. */
  final void carryWith(Consumer<Grant> binder) {
    this.binder = binder;
  }

  @Override
  public void carry(JdbcGate gate, Grant grant) {
    binder.accept(grant);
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

  final DataSource dataSource() {
    return pool;
  }
}
