package holdfast.boot;

import static java.util.Objects.requireNonNull;

import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;
import org.springframework.core.Ordered;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** The state of the calling thread's Spring transaction. */
enum ThreadTransaction {
  /** The thread has none. */
  NONE,
  /** It has ended, and its callbacks are running. */
  FINISHED,
  /** It has no writes to commit. */
  READ_ONLY,
  /** It is that of a {@code Transactional} test, and surrounds code that would run without it. */
  TEST,
  /** It may still commit writes. */
  OPEN;

  /** Lets {@link #current} recognize what follows a commit, and a test's further transactions. */
  static final TransactionExecutionListener LISTENER =
      new TransactionExecutionListener() {
        @Override
        public void afterBegin(TransactionExecution transaction, @Nullable Throwable failure) {
          // A test's own transaction counts as active only once it has begun.
          if (failure == null
              && !transaction.isNested()
              && TransactionSynchronizationManager.isSynchronizationActive()
              && isTestActive()) {
            TransactionSynchronizationManager.registerSynchronization(new ApplicationMark());
          }
        }

        @Override
        public void beforeCommit(TransactionExecution transaction) {
          if (TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(new CommitMark());
          }
        }
      };

  private static final String TEST_TRANSACTION =
      "org.springframework.test.context.transaction.TestTransaction";
  private static final @Nullable Method IS_TEST_ACTIVE = findTestMethod();

  /** Spring's own state is the same during {@code afterCommit} as before the commit. */
  private static final class CommitMark implements TransactionSynchronization {
    boolean committed;

    @Override
    public int getOrder() {
      return Ordered.HIGHEST_PRECEDENCE;
    }

    @Override
    public void afterCommit() {
      committed = true;
    }
  }

  /** Marks a transaction that has suspended a test's own, and so commits as in production. */
  private static final class ApplicationMark implements TransactionSynchronization {}

  static ThreadTransaction current() {
    if (!TransactionSynchronizationManager.isActualTransactionActive()) {
      return NONE;
    }
    if (!TransactionSynchronizationManager.isSynchronizationActive() || hasCommitted()) {
      return FINISHED;
    }
    if (isTestActive() && !isApplications()) {
      return TEST;
    }
    return TransactionSynchronizationManager.isCurrentTransactionReadOnly() ? READ_ONLY : OPEN;
  }

  private static boolean isTestActive() {
    return IS_TEST_ACTIVE != null
        && (boolean) requireNonNull(ReflectionUtils.invokeMethod(IS_TEST_ACTIVE, null));
  }

  private static boolean isApplications() {
    return TransactionSynchronizationManager.getSynchronizations().stream()
        .anyMatch(ApplicationMark.class::isInstance);
  }

  private static boolean hasCommitted() {
    return TransactionSynchronizationManager.getSynchronizations().stream()
        .anyMatch(each -> each instanceof CommitMark mark && mark.committed);
  }

  private static @Nullable Method findTestMethod() {
    try {
      ClassLoader loader = ThreadTransaction.class.getClassLoader();
      return ClassUtils.forName(TEST_TRANSACTION, loader).getMethod("isActive");
    } catch (ReflectiveOperationException | LinkageError e) {
      return null;
    }
  }
}
