package holdfast.boottest;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.boottest.Node.Database;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A pool or a wrapper sends statements of its own, which may begin a transaction. */
class PreparedConnectionsTest {
  /** Runs a statement on each connection that it lends, unless that is empty. */
  static class Preparing extends DelegatingDataSource implements AutoCloseable {
    private final HikariDataSource pool;
    private final Supplier<String> setUp;

    Preparing(HikariDataSource pool, Supplier<String> setUp) {
      super(pool);
      this.pool = pool;
      this.setUp = setUp;
    }

    @Override
    public Connection getConnection() throws SQLException {
      Connection connection = pool.getConnection();
      String sql = setUp.get();
      if (!sql.isEmpty()) {
        try (Statement statement = connection.createStatement()) {
          statement.execute(sql);
        }
      }
      return connection;
    }

    @Override
    public void close() {
      pool.close();
    }
  }

  // Hikari's reset of the schema began a transaction, so the connection never left its token.
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void nextRunSparesARequestAfterAJobHasSetItsSchema(boolean setsItFirst) {
    String url = Database.POSTGRES.url();
    Supplier<DataSource> pool =
        () -> {
          HikariDataSource hikari = withoutAutoCommit(url);
          hikari.setSchema("public");
          return hikari;
        };
    Node.onTwo(
        url,
        pool,
        pool,
        (node, other) -> {
          ConnectionCallback<Boolean> selectTenant =
              connection -> {
                connection.setSchema("tenant");
                return true;
              };
          node.job(
              () ->
                  node.transact(
                      () -> {
                        if (!setsItFirst) {
                          node.count();
                        }
                        node.jdbc.execute(selectTenant);
                        node.jdbc.update("INSERT INTO public.note VALUES ('job')");
                      }));
          node.transact(
              () -> {
                node.jdbc.update("INSERT INTO public.note VALUES ('request')");
                Threads.onAnotherThread(() -> other.job(node.lock, () -> {}));
              });
          node.assertNotes("job", "request");
        });
  }

  // Joining and arming turned autocommit on, which committed.
  @ParameterizedTest
  @ValueSource(strings = {"pool", "second"})
  void jobKeepsTheLocalSettingsOfItsDataSource(String bean) {
    String first = Database.POSTGRES.url();
    String second = first + "&ApplicationName=second";
    Supplier<String> setUp = () -> "SET LOCAL app.tenant = 'north'";
    Node.onBoth(
        first,
        () -> new Preparing(withoutAutoCommit(first), setUp),
        runner ->
            runner.withBean(
                "second", DataSource.class, () -> new Preparing(withoutAutoCommit(second), setUp)),
        node -> {
          DataSource source = node.context.getBean(bean, DataSource.class);
          var transactions = new TransactionTemplate(new JdbcTransactionManager(source));
          Consumer<String> update =
              sql ->
                  transactions.executeWithoutResult(status -> new JdbcTemplate(source).update(sql));
          node.job(
              () -> {
                update.accept("INSERT INTO note VALUES (current_setting('app.tenant'))");
                node.takeOver();
                node.stale(() -> update.accept(LedgerFixture.insert("late")));
              });
          node.assertNotesUnlessLate("north");
        });
  }

  @Tag("full")
  @ParameterizedTest
  @EnumSource
  void takeoverSparesARequestWhoseConnectionCameInATransaction(Database database) {
    String url = database.url();
    ThreadLocal<String> setUp = ThreadLocal.withInitial(() -> "");
    Node.onTwo(
        url,
        () -> new Preparing(withoutAutoCommit(url), setUp::get),
        () -> Node.hikari(url, 1),
        (node, other) -> {
          Runnable request =
              () -> {
                setUp.set("SELECT count(*) FROM note");
                node.transact(
                    () -> {
                      node.write("request");
                      Threads.onAnotherThread(() -> other.job(node.lock, () -> {}));
                    });
              };
          node.job(
              () -> {
                node.transact(() -> node.write("job"));
                Node.overrun();
                Threads.asRequest(request);
              });
          node.assertNotes("job", "request");
        });
  }

  // The wrapper met the connection that the successor had ended in the pool.
  @Tag("full")
  @ParameterizedTest
  @EnumSource
  void wrapperLendsAConnectionAfterATakeover(Database database) {
    String url = database.url();
    Node.onTwo(
        url,
        () -> new Preparing(Node.hikari(url, 1), () -> "SELECT 1"),
        () -> Node.hikari(url, 1),
        (node, other) -> {
          other.job(node.lock, () -> {});
          node.job(
              () -> {
                node.write("job");
                Node.overrun();
                Threads.onAnotherThread(() -> other.job(node.lock, () -> {}));
                Threads.asRequest(() -> node.write("request"));
              });
          node.assertNotes("job", "request");
        });
  }

  // Such a connection carries the token, and its snapshot must not be older than the lock.
  @Tag("full")
  @ParameterizedTest
  @EnumSource
  void jobWorksOnAConnectionWithALeftoverSnapshot(Database database) {
    String url = database.url();
    var pool = (org.apache.tomcat.jdbc.pool.DataSource) PoolsTest.Pool.TOMCAT.create(url, 2);
    pool.setDefaultAutoCommit(false);
    pool.setDefaultTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
    Node.run(
        true,
        url,
        () -> pool,
        UnaryOperator.identity(),
        node -> {
          try (Connection first = pool.getConnection();
              Connection second = pool.getConnection()) {
            first.createStatement().execute("SELECT * FROM note");
            second.createStatement().execute("SELECT * FROM note");
          }
          node.job(() -> List.of("a", "b").forEach(note -> node.transact(() -> node.write(note))));
          node.assertNotes("a", "b");
        });
  }

  @Tag("full")
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void borrowingAgainDoesNotCommitAUnitOfWork(boolean carriesToken) throws SQLException {
    String url = Database.POSTGRES.create();
    if (carriesToken) {
      RightsTest.createUser(Database.POSTGRES, url, ""); // it cannot end the job's connection
    }
    try (Connection unit = DriverManager.getConnection(url)) {
      unit.setAutoCommit(false);
      unit.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
      InvocationHandler keepOpen =
          (proxy, method, arguments) ->
              method.getName().equals("close")
                  ? null
                  : AopUtils.invokeJoinpointUsingReflection(unit, method, arguments);
      Object handle =
          Proxy.newProxyInstance(
              getClass().getClassLoader(), new Class<?>[] {Connection.class}, keepOpen);
      DataSource sharing =
          new DriverManagerDataSource(url) {
            @Override
            public Connection getConnection() {
              return (Connection) handle;
            }
          };
      Node.run(
          true,
          url,
          () -> sharing,
          UnaryOperator.identity(),
          node -> {
            node.job(
                () -> {
                  node.write("a");
                  node.write("b");
                  node.jdbc.execute("ROLLBACK");
                });
            node.assertNotes();
          });
    }
  }

  private static HikariDataSource withoutAutoCommit(String url) {
    HikariDataSource pool = Node.hikari(url, 1);
    pool.setAutoCommit(false);
    return pool;
  }
}
