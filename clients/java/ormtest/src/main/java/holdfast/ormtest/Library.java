package holdfast.ormtest;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.jdbc.JdbcGate;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Function;
import javax.sql.DataSource;

/** A way to use one database: a row of the table. */
interface Library {
  /** Runs the steps in a fenced transaction. */
  void block(JdbcGate gate, List<Grant> grants, Session.Steps steps) throws SQLException;

  /** Begins a transaction, and only then takes the lock and runs the steps under it. */
  void lockInside(
      HoldfastClient client, Function<DataSource, JdbcGate> gates, String lock, Session.Steps steps)
      throws SQLException, InterruptedException;

  /** Returns the data source from which the application borrows when it has no lock. */
  default DataSource withoutLock(JdbcGate gate) {
    return gate.dataSource();
  }
}
