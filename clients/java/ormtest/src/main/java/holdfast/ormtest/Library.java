package holdfast.ormtest;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.jdbc.PostgresGate;
import java.sql.SQLException;

/** A way to use one database: a row of the table. */
interface Library {
  /** Runs the steps in a fenced transaction. */
  void block(PostgresGate gate, Grant grant, Session.Steps steps) throws SQLException;

  /** Begins a transaction, and only then takes the lock and runs the steps under it. */
  void lockInside(HoldfastClient client, String lock, Session.Steps steps)
      throws SQLException, InterruptedException;
}
