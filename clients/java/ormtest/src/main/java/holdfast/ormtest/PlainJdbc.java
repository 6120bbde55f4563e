package holdfast.ormtest;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.JdbcGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Function;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** The rows "jdbc" and "mysql-jdbc". */
record PlainJdbc(DataSource pool) implements Library {
  @Override
  public void block(JdbcGate gate, List<Grant> grants, Session.Steps steps) throws SQLException {
    gate.transaction(
        grants.get(0),
        connection -> {
          for (Grant further : grants.subList(1, grants.size())) {
            gate.carry(connection, further);
          }
          steps.run(new JdbcSession(connection));
        });
  }

  @Override
  public void lockInside(
      HoldfastClient client, Function<DataSource, JdbcGate> gates, String lock, Session.Steps steps)
      throws SQLException, InterruptedException {
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      new JdbcSession(connection).write("plain", "outer");
      JdbcGate gate = gates.apply(new SingleConnectionDataSource(connection, true));
      try (Grant grant = client.acquire(lock, LockOptions.waitForever().arm(gate))) {
        block(gate, List.of(grant), steps);
      }
      connection.commit();
    }
  }
}
