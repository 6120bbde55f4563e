package holdfast.boot;

import holdfast.internal.session.KeptShares;
import java.util.Optional;
import org.springframework.core.Ordered;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ends a transaction's shared locks with it, before the application's own callbacks. */
final class TransactionShares implements TransactionSynchronization {
  private final KeptShares shares = KeptShares.begin();

  /** Rolls back after a loss. It comes after the callbacks that may still write. */
  private final class LossCheck implements TransactionSynchronization {
    @Override
    public void beforeCommit(boolean readOnly) {
      shares.checkNotLost();
    }
  }

  private TransactionShares() {}

  /** Returns those of the caller's transaction, if that may still commit writes. */
  static Optional<KeptShares> current() {
    if (ThreadTransaction.current() != ThreadTransaction.OPEN) {
      return Optional.empty();
    }
    for (var callback : TransactionSynchronizationManager.getSynchronizations()) {
      if (callback instanceof TransactionShares found) {
        return Optional.of(found.shares);
      }
    }
    TransactionShares created = new TransactionShares();
    TransactionSynchronizationManager.registerSynchronization(created);
    TransactionSynchronizationManager.registerSynchronization(created.new LossCheck());
    return Optional.of(created.shares);
  }

  @Override
  public int getOrder() {
    return Ordered.HIGHEST_PRECEDENCE;
  }

  @Override
  public void afterCommit() {
    shares.end();
  }

  @Override
  public void afterCompletion(int status) {
    shares.end();
  }
}
