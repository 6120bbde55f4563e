package holdfast.boot;

import holdfast.InvalidException;
import holdfast.LockOptions;
import holdfast.internal.Checks;
import holdfast.internal.DefaultClient;
import java.util.ArrayList;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.core.Ordered;
import org.springframework.transaction.ConfigurableTransactionManager;

/**
 * Has each client bean refuse an exclusive lock that would end before its transaction. The next
 * holder would read the rows from before that commit, and overwrite it. Keeping the lock instead
 * could deadlock with the locks on those rows. A shared lock is kept, and is never refused.
 */
@ConditionalOnClass(name = TransactionCheck.REQUIRED_CLASS)
final class TransactionCheck implements BeanPostProcessor, Ordered {
  static final String REQUIRED_CLASS =
      "org.springframework.transaction.ConfigurableTransactionManager";
  static final String IN_TRANSACTION =
      "is taken inside a transaction, and would be released before the commit: take it outside";
  private static final String OPT_OUT =
      "; or, if it guards none of that transaction's writes, pass the option releaseBeforeCommit";

  static InvalidException refusal(String lock) {
    return new InvalidException("lock " + Checks.quote(lock) + " " + IN_TRANSACTION + OPT_OUT);
  }

  /** It must see a bean before a proxy hides its class. */
  @Override
  public int getOrder() {
    return HIGHEST_PRECEDENCE;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof DefaultClient client) {
      client.checkRequests(TransactionCheck::check);
      client.keepSharesIn(TransactionShares::current);
    } else if (bean instanceof ConfigurableTransactionManager manager) {
      var listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
      listeners.add(ThreadTransaction.LISTENER);
      manager.setTransactionExecutionListeners(listeners);
    }
    return bean;
  }

  private static void check(String lock, LockOptions options) {
    boolean exclusive = !options.isShared() && options.getLimit() == 1;
    if (exclusive
        && !options.isReleaseBeforeCommit()
        && ThreadTransaction.current() == ThreadTransaction.OPEN) {
      throw refusal(lock);
    }
  }
}
