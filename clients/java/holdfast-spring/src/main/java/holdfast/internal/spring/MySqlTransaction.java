package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.internal.MySqlSession;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.TransactionFence;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;

/** A fenced transaction on MySQL, for code that was written without a gate. */
final class MySqlTransaction implements Dialect.Transaction {
  private final MySqlGate gate;
  private final Connection connection;
  private final Consumer<String> unfenced;
  private final List<Grant> grants = new ArrayList<>();
  private Optional<TransactionFence> fence = Optional.empty();
  private boolean opaque;
  private boolean conflict;

  MySqlTransaction(MySqlGate gate, Connection connection, Consumer<String> unfenced) {
    this.gate = gate;
    this.connection = connection;
    this.unfenced = unfenced;
  }

  /** Carrying would release the application's savepoints, so it may have to wait for the commit. */
  @Override
  public void carry(Grant grant) throws SQLException {
    grants.add(grant);
    if (!opaque) {
      send(grant);
    }
  }

  @Override
  public void noteOpaqueWork() {
    opaque = true;
  }

  @Override
  public void noteError(SQLException error) {
    conflict |= MySqlSession.isConflict(error);
  }

  @Override
  public boolean keepsPartialWork() {
    return !conflict;
  }

  @Override
  public void seal() throws SQLException {
    // The seal would discard the rest of the work after a procedure that commits, although the
    // tokens may be current. After a deadlock it must do so, because the first part is lost.
    if (opaque && !conflict && fence.isPresent() && !MySqlSession.isStillFenced(connection)) {
      unfenced.accept("a job's procedure or batch has ended its transaction");
      close();
    }
    if (opaque) {
      for (Grant grant : grants) {
        send(grant);
      }
    }
    fence.ifPresent(TransactionFence::beforeCommit);
  }

  @Override
  public Optional<HoldfastException> explain(SQLException error) {
    return fence.flatMap(open -> open.explain(error));
  }

  @Override
  public void close() {
    fence.ifPresent(TransactionFence::close);
    fence = Optional.empty();
  }

  private void send(Grant grant) throws SQLException {
    if (fence.isEmpty()) {
      fence = Optional.of(gate.fence(connection, grant));
    } else {
      gate.carry(connection, grant);
    }
  }
}
