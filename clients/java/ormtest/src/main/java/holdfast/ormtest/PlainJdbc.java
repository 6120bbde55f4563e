package holdfast.ormtest;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** The row "jdbc". */
record PlainJdbc(DataSource pool) implements Library {
  @Override
  public void block(PostgresGate gate, Grant grant, Session.Steps steps) throws SQLException {
    gate.transaction(grant, connection -> steps.run(new JdbcSession(connection)));
  }

  @Override
  public void lockInside(HoldfastClient client, String lock, Session.Steps steps)
      throws SQLException, InterruptedException {
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      new JdbcSession(connection).write("plain", "outer");
      PostgresGate gate = new PostgresGate(new SingleConnectionDataSource(connection, true));
      try (Grant grant = client.acquire(lock, LockOptions.waitForever().arm(gate))) {
        block(gate, grant, steps);
      }
      connection.commit();
    }
  }
}
