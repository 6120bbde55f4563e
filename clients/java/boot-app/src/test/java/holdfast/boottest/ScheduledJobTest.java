package holdfast.boottest;

import static holdfast.boottest.Shop.DATABASE;
import static holdfast.boottest.Shop.assertMentions;
import static holdfast.boottest.Shop.assertRefused;
import static holdfast.boottest.Shop.audit;
import static holdfast.boottest.Shop.bean;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.shop.Invoice;
import holdfast.shop.InvoiceRepository;
import holdfast.shop.ReminderJob;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import net.javacrumbs.shedlock.core.LockExtender;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Runs jobs through the proxies of ShedLock and Spring, with Boot's JPA transaction manager. */
class ScheduledJobTest {
  private final Jobs jobs = bean(Jobs.class);
  private final InvoiceRepository invoices = bean(InvoiceRepository.class);
  private final String note = DATABASE.note();

  @AfterEach
  void nothingWasWrittenAndTheNextRunCommits() {
    Shop.assertNothingLeaked();
    assertEquals(List.of(), DATABASE.takeAudit());
    bean(ReminderJob.class).remind();
    assertEquals(note + "successor;", DATABASE.note());
  }

  @Test
  void changedEntityOfASupersededJobIsRefused() {
    Runnable body =
        () -> {
          invoices.findById(7).orElseThrow().annotate("late");
          Shop.supersedeCurrentGrant();
        };
    assertRefused("stale", () -> jobs.lockedAndTransactional(body));
  }

  @Test
  void repositoryCallOfAJobWithoutATransactionIsFenced() {
    Runnable body =
        () -> {
          Invoice invoice = invoices.findById(7).orElseThrow();
          invoice.annotate("late");
          Shop.supersedeCurrentGrant();
          invoices.save(invoice);
        };
    assertRefused("stale", () -> jobs.locked(body));
  }

  @Test
  void caughtRefusalOfAFlushStillFailsTheJob() {
    Runnable body =
        () -> {
          audit("late");
          invoices.findById(7).orElseThrow().annotate("late");
          Shop.supersedeCurrentGrant();
          assertRefused("stale", invoices::flush);
        };
    assertRefused("stale", () -> jobs.lockedAndTransactional(body));
  }

  @Test
  void guardRefusesAStatementOutsideATransaction() {
    var refusal = assertRefused("malformed", () -> jobs.locked(Shop::writeGuardedTable));
    assertMentions("carries no fencing token", refusal);
  }

  @Test
  void jobThatOutlastsLockAtMostForCannotCommit() {
    Runnable body =
        () -> {
          audit("late");
          LockExtender.extendActiveLock(Duration.ofMillis(1), Duration.ZERO);
          TestServer.until("the limit", () -> !Grant.current(Shop.LOCK).isHeld());
        };
    var loss = assertThrows(LockLostException.class, () -> jobs.lockedAndTransactional(body));
    assertEquals(LossReason.MAX_HOLD, loss.reason());
  }

  @Test
  void jobWhoseLockTheDatabaseDoesNotKnowDoesNotRun() {
    var refusal = assertRefused("lock", () -> jobs.withoutGuard(() -> fail("the job ran")));
    assertMentions("unknown-to-the-database", refusal);
  }
}
