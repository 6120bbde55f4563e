package holdfast.boottest;

import static holdfast.boottest.Shop.DATABASE;
import static holdfast.boottest.Shop.LOCK;
import static holdfast.boottest.Shop.assertMentions;
import static holdfast.boottest.Shop.assertRefused;
import static holdfast.boottest.Shop.audit;
import static holdfast.boottest.Shop.bean;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.jdbc.PostgresGate;
import holdfast.spring.FencedTransactions;
import holdfast.testsupport.TestDatabase;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Cases for each transaction manager, since they report failures in different ways. */
abstract class TransactionCases {
  private final Jobs jobs = bean(Jobs.class);
  private final HoldfastClient client = bean(HoldfastClient.class);
  private final PostgresGate gate = bean(PostgresGate.class);
  private final JdbcTemplate jdbc = bean(JdbcTemplate.class);
  private final TransactionTemplate transactions;

  TransactionCases(PlatformTransactionManager manager) {
    transactions = new TransactionTemplate(manager);
  }

  static PlatformTransactionManager fenced(DataSourceTransactionManager manager) {
    manager.addListener(bean(FencedTransactions.class));
    return manager;
  }

  private void transact(Runnable body) {
    transactions.executeWithoutResult(status -> body.run());
  }

  private void job(Runnable body) {
    jobs.locked(() -> transact(body));
  }

  private void jobWithIdleLimit(Duration limit, Runnable body) throws InterruptedException {
    LockOptions options = LockOptions.waitForever().arm(gate.withIdleLimit(limit));
    client.runWithLock(LOCK, options, grant -> transact(body));
  }

  @AfterEach
  void nothingWasWrittenAndTheNextJobCommits() {
    Shop.assertNothingLeaked();
    job(
        () -> {
          Shop.writeGuardedTable();
          audit("next");
        });
    assertEquals(List.of("next"), DATABASE.takeAudit());
  }

  @Test
  void commitToAnUnguardedTableIsRefused() {
    Runnable body =
        () -> {
          audit("late");
          Shop.supersedeCurrentGrant();
        };
    assertRefused("stale", () -> job(body));
  }

  @Test
  void takeoverThatIsCaughtOutsideAParticipatingTransactionIsNamed() {
    Runnable body =
        () -> {
          Shop.endCurrentGrantsTransaction();
          assertThrows(RuntimeException.class, () -> transact(Shop::writeGuardedTable));
        };
    assertRefused("stale", () -> job(body));
  }

  @Test
  void caughtErrorDoesNotLookLikeACommit() {
    Runnable body =
        () -> {
          audit("twice");
          assertThrows(DuplicateKeyException.class, () -> audit("twice"));
        };
    assertMentions("duplicate key", assertRefused("aborted", () -> job(body)));
  }

  @Test
  void rollbackThatTheWorkAsksForIsNoError() {
    jobs.locked(
        () ->
            transactions.executeWithoutResult(
                status -> {
                  audit("skipped");
                  status.setRollbackOnly();
                }));
  }

  @Test
  void exceptionOfTheWorkPassesUnchanged() {
    RuntimeException own = new IllegalStateException("own");
    Runnable inner =
        () -> {
          audit("failed");
          throw own;
        };
    assertSame(own, assertThrows(RuntimeException.class, () -> job(() -> transact(inner))));
  }

  @Test
  void idleLimitIsNamedInsteadOfTheFailedRollback() {
    Runnable body =
        () -> {
          DATABASE.awaitNoTransaction();
          audit("late");
        };
    var error =
        assertThrows(RuntimeException.class, () -> jobWithIdleLimit(Duration.ofMillis(200), body));
    assertMentions("idle for 200 ms", error);
  }

  @Test
  void idleLimitIsNamedAtTheCommit() {
    Duration limit = Duration.ofMillis(200);
    var refusal =
        assertRefused("aborted", () -> jobWithIdleLimit(limit, DATABASE::awaitNoTransaction));
    assertMentions("idle for 200 ms", refusal);
  }

  @Test
  void exceptionOfTheWorkIsKeptWhenTheRollbackFails() {
    RuntimeException own = new IllegalStateException("own");
    Runnable body =
        () -> {
          DATABASE.awaitNoTransaction();
          throw own;
        };
    var error =
        assertThrows(
            TransactionSystemException.class, () -> jobWithIdleLimit(Duration.ofMillis(200), body));
    assertSame(own, error.getApplicationException());
  }

  @Test
  void terminatedCommitIsReportedAsRolledBack() {
    assertRefused("aborted", () -> job(() -> jdbc.update(TestDatabase.DISCONNECT_AT_COMMIT)));
  }

  @Test
  void errorThatAHookCatchesDoesNotLookLikeACommit() {
    var hook =
        new TransactionSynchronization() {
          @Override
          public void beforeCompletion() {
            audit("twice");
            audit("twice"); // Spring only logs this error
          }
        };
    assertRefused(
        "aborted",
        () -> job(() -> TransactionSynchronizationManager.registerSynchronization(hook)));
  }

  @Test
  void errorOfAHookAfterTheCommitPassesUnchanged() {
    RuntimeException own = new IllegalStateException(new SQLException("another server", "08006"));
    var hook =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            assertRefused("malformed", Shop::writeGuardedTable);
            throw own;
          }
        };
    Runnable body =
        () -> {
          audit("committed");
          TransactionSynchronizationManager.registerSynchronization(hook);
        };
    assertSame(own, assertThrows(RuntimeException.class, () -> job(body)));
    assertEquals(List.of("committed"), DATABASE.takeAudit());
  }

  // An exception from afterBegin would make Spring keep the connection.
  @Test
  void failureToCarryIsReportedAndLeaksNoConnection() {
    for (Runnable body : List.<Runnable>of(() -> {}, () -> audit("unfenced"))) {
      Runnable job =
          () -> {
            DATABASE.execute("ALTER SCHEMA holdfast RENAME TO elsewhere");
            try {
              transact(body);
            } finally {
              DATABASE.execute("ALTER SCHEMA elsewhere RENAME TO holdfast");
            }
          };
      var error = assertThrows(RuntimeException.class, () -> jobs.locked(job));
      assertMentions("holdfast gate sql install", error);
    }
  }

  @Test
  void noTransactionBeginsAfterTheLockHasEnded() {
    Runnable body =
        () -> {
          Grant.current(LOCK).release();
          transact(() -> fail("the transaction began"));
        };
    assertThrows(LockLostException.class, () -> jobs.locked(body));
  }

  @Test
  void lockInsideATransactionIsRefused() {
    Runnable body =
        () -> {
          audit("outer");
          jobs.locked(() -> fail("the job ran"));
        };
    var error = assertThrows(InvalidException.class, () -> transact(body));
    assertMentions("@EnableSchedulerLock(order", error);
  }

  @Test
  void newTransactionOfEachPropagationIsFenced() {
    transactions.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    job(Shop::writeGuardedTable);
    transactions.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
    job(Shop::writeGuardedTable);
  }

  @Test
  void readOnlyTransactionHasNoIdleLimit() {
    transactions.setReadOnly(true);
    job(() -> assertEquals("0", idleTimeout()));
    transactions.setReadOnly(false);
    job(() -> assertEquals("5min", idleTimeout()));
  }

  @Test
  void grantThatArmedNoGateIsNotCarried() throws InterruptedException {
    client.runWithLock(
        "other", LockOptions.noWait(), grant -> transact(() -> assertEquals("0", idleTimeout())));
  }

  @Test
  void runFencesAGrantOnAnotherThread() throws InterruptedException {
    FencedTransactions fencing = bean(FencedTransactions.class);
    Grant grant = client.acquire(LOCK, LockOptions.waitForever().arm(gate));
    CompletableFuture.runAsync(() -> fencing.run(grant, () -> transact(Shop::writeGuardedTable)))
        .join();
    assertThrows(InvalidException.class, () -> transact(() -> fencing.run(grant, () -> {})));

    DATABASE.supersede(LOCK, grant.token());
    assertRefused("stale", () -> fencing.run(grant, () -> transact(() -> audit("late"))));
    grant.release();
  }

  private String idleTimeout() {
    return jdbc.queryForObject("SHOW idle_in_transaction_session_timeout", String.class);
  }
}
