package holdfast.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.OutcomeUnknownException;
import holdfast.internal.spring.Dialect;
import holdfast.internal.spring.MySqlDialect;
import holdfast.internal.spring.Replicas;
import holdfast.jdbc.JdbcGate;
import holdfast.jdbc.TransactionFence;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.Optional;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.core.Ordered;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Follows one fenced transaction through the callbacks of its manager.
 *
 * <p>Spring cleans up after an exception from the callbacks around a commit or a rollback, and
 * passes it to the caller. After one from {@code afterBegin} it would keep the connection forever,
 * so a failure at the start is reported at the end.
 */
final class FencedTransaction implements AutoCloseable {
  private @Nullable TransactionFence fence;
  private @Nullable RuntimeException failure;
  private boolean commitRequested;
  private boolean commitChecked;
  private boolean rollbackOnly;

  private FencedTransaction() {}

  /** Carries the tokens. It never throws, and returns nothing if the transaction cannot write. */
  static Optional<FencedTransaction> begin(
      TransactionExecution transaction,
      DataSource dataSource,
      Dialect dialect,
      Map<Grant, JdbcGate> grants) {
    FencedTransaction fenced = new FencedTransaction();
    try {
      Connection connection = connectionOf(dataSource);
      if (DataSources.isRouted(dataSource)) {
        // Acquiring has armed only the database that was selected then.
        for (Grant grant : grants.keySet()) {
          dialect.arm(connection, grant); // the statements below report any obstacle
        }
      }
      // Spring's flag is only a hint, which the driver may ignore.
      if (transaction.isReadOnly() && dialect.refusesWrites(connection)) {
        awaitReplica(connection, dialect, grants);
        return Optional.empty();
      }
      fenced.carry(connection, grants);
    } catch (SQLException e) {
      fenced.failure = new UncategorizedSQLException("carrying the fencing token", null, e);
    } catch (RuntimeException e) {
      fenced.failure = e;
    }
    // The work runs despite the failure, and no rollback would undo its TRUNCATE on MySQL.
    if (fenced.failure != null
        && dialect instanceof MySqlDialect
        && TransactionSynchronizationManager.getResource(dataSource)
            instanceof ConnectionHolder holder) {
      try {
        holder.getConnection().abort(Runnable::run);
      } catch (SQLException | RuntimeException e) {
        fenced.failure.addSuppressed(e);
      }
    }
    fenced.registerSynchronization();
    return Optional.of(fenced);
  }

  /** Sends an ORM's pending writes under the work's role, which the fence is about to reset. */
  void flush(Runnable flush) {
    if (failure == null && fence != null) {
      try {
        flush.run();
      } catch (RuntimeException e) {
        Optional<HoldfastException> cause = fence.explain(e);
        failure = cause.isPresent() ? cause.get() : e;
      }
    }
  }

  void beforeCommit() {
    commitRequested = true;
    if (failure == null && fence != null) {
      try {
        fence.beforeCommit();
      } catch (HoldfastException e) {
        failure = e;
      }
    }
    if (failure instanceof TransactionException) {
      // Spring would not roll back after this type. The caller gets it from afterRollback.
      throw new IllegalStateException(failure);
    }
    if (failure != null) {
      throw failure;
    }
  }

  void afterCommit(@Nullable Throwable commitFailure) {
    if (commitFailure != null) {
      throwIfExplained(commitFailure);
      return;
    }
    checkCommit();
    if (failure != null) {
      throw failure;
    }
  }

  /** Throws at once after a rollback, so that the application's after-commit hooks do not run. */
  private void checkCommit() {
    if (fence != null && !commitChecked) {
      commitChecked = true;
      try {
        fence.afterCommit();
      } catch (OutcomeUnknownException e) {
        failure = e;
      }
    }
  }

  void beforeRollback(TransactionExecution transaction) {
    rollbackOnly = transaction.isRollbackOnly();
  }

  void afterRollback(@Nullable Throwable rollbackFailure) {
    if (commitRequested) {
      // The commit has failed. Spring would let a failed rollback replace the reason.
      if (failure != null) {
        throw failure;
      }
      throwIfExplained(null);
      return;
    }
    RuntimeException cause = failure;
    if (cause == null && fence != null && (rollbackOnly || rollbackFailure != null)) {
      cause = fence.explain(null).orElse(null);
    }

    if (cause != null) {
      // Spring attaches the work's own exception, if there is one, only to this type.
      throw new TransactionSystemException(String.valueOf(cause.getMessage()), cause);
    }
  }

  @Override
  public void close() {
    if (fence != null) {
      fence.close();
    }
  }

  private void carry(Connection connection, Map<Grant, JdbcGate> grants) throws SQLException {
    for (Map.Entry<Grant, JdbcGate> entry : grants.entrySet()) {
      if (fence == null) {
        fence = entry.getValue().fenceFromStart(connection, entry.getKey());
      } else {
        entry.getValue().carry(connection, entry.getKey());
      }
    }
  }

  private void throwIfExplained(@Nullable Throwable error) {
    Optional<HoldfastException> cause = fence == null ? Optional.empty() : fence.explain(error);
    if (cause.isPresent()) {
      throw cause.get();
    }
  }

  /**
   * Listeners run only after the application's hooks have used the connection, and not at all if
   * another callback throws a TransactionException.
   */
  private void registerSynchronization() {
    if (TransactionSynchronizationManager.isSynchronizationActive()) {
      TransactionSynchronizationManager.registerSynchronization(
          new TransactionSynchronization() {
            @Override
            public int getOrder() {
              return Ordered.HIGHEST_PRECEDENCE;
            }

            @Override
            public void afterCommit() {
              checkCommit();
            }

            @Override
            public void afterCompletion(int status) {
              close();
            }
          });
    }
  }

  private static Connection connectionOf(DataSource dataSource) {
    if (TransactionSynchronizationManager.getResource(dataSource)
        instanceof ConnectionHolder holder) {
      return holder.getConnection();
    }
    throw new InvalidException(
        "the transaction has no connection of the gate's DataSource: "
            + "give the gate and the transaction manager the same one");
  }

  private static void awaitReplica(
      Connection connection, Dialect dialect, Map<Grant, JdbcGate> grants) throws SQLException {
    if (dialect.isReplica(connection)) {
      for (Map.Entry<Grant, JdbcGate> entry : grants.entrySet()) {
        if (entry.getKey().gates().contains(entry.getValue())) {
          Replicas.awaitArming(connection, entry.getValue(), entry.getKey());
        }
      }
    }
  }
}
