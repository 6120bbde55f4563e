package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static java.time.Duration.ZERO;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Grant;
import holdfast.testsupport.TestLocks;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.bridge.SLF4JBridgeHandler;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ApplicationContext;

/**
 * A job on a healthy node was replaced after its lockAtMostFor, or when the application stopped.
 */
@ExtendWith(OutputCaptureExtension.class)
class KeepAliveTest {
  private final String prefix = TestServer.uniqueName() + "/";
  private final String lock = prefix + "report";
  private final ApplicationContextRunner node =
      StarterTest.WITH_DEFAULTS
          .withUserConfiguration(Reports.class)
          .withPropertyValues("holdfast.shedlock.prefix=" + prefix);

  static class Reports {
    @SchedulerLock(name = "report", lockAtMostFor = "1ms")
    public void brief(Runnable body) {
      body.run();
    }

    @SchedulerLock(name = "report", lockAtMostFor = "20s")
    public void medium(Runnable body) {
      body.run();
    }

    @SchedulerLock(name = "report", lockAtMostFor = "1h")
    public void slow(Runnable body) {
      body.run();
    }
  }

  @BeforeAll
  static void captureTheLog() {
    if (!SLF4JBridgeHandler.isInstalled()) {
      SLF4JBridgeHandler.install();
    }
  }

  @ParameterizedTest
  @ValueSource(
      strings = {"early-takeover=other", "early-takeover=*", "previous-prefix=keep-alive/"})
  void overdueJobKeepsItsLockUntilTheWarningsCommandRevokesIt(String setting, CapturedOutput log) {
    var warning = Pattern.compile("run: holdfast (lock revoke " + Pattern.quote(lock) + " .*)");
    Runnable body =
        () -> {
          until("the warning", () -> warning.matcher(log).find());
          LockExtender.extendActiveLock(ZERO, ZERO);
          assertTrue(Grant.allCurrent().stream().allMatch(Grant::isHeld));
          assertFalse(isFree());
          List<String> commands = warning.matcher(log).results().map(m -> m.group(1)).toList();
          assertEquals(1, commands.size());
          TestLocks.cli(commands.getFirst().split(" ", -1));
          assertTrue(isFree());
        };
    node.withPropertyValues("holdfast.shedlock." + setting)
        .run(context -> reports(context).brief(body));
  }

  @Test
  void jobThatEndsInTimeLogsNothing(CapturedOutput log) {
    node.run(context -> reports(context).slow(() -> assertFalse(isFree())));
    assertTrue(isFree());
    assertFalse(log.getAll().contains(lock));
  }

  @Test
  void hungJobIsReplacedWithoutKeepAlive() {
    node.withPropertyValues("holdfast.shedlock.keep-alive=false")
        .run(context -> reports(context).brief(() -> until("the expiry", this::isFree)));
  }

  @ParameterizedTest
  @CsvSource({"holdfast.enabled=true, false", "holdfast.shedlock.keep-alive=true, true"})
  void lockFromTheProviderExpiresUnlessAllAreKeptAlive(String setting, boolean kept) {
    node.withPropertyValues(setting)
        .run(
            context -> {
              LockProvider provider = context.getBean(LockProvider.class);
              assertEquals(kept, outlastsItsLimit(provider, "alone"));
              reports(context).slow(() -> assertEquals(kept, outlastsItsLimit(provider, "in-job")));
            });
  }

  // Each renewal restarts the limit, so early ones would let a dead node block the next period too.
  @Test
  @Tag("full")
  void leaseIsRenewedOnlyNearTheLimit() {
    Runnable early =
        () -> {
          Duration before = Grant.current(lock).remaining();
          assertFalse(isLostWithin(Duration.ofSeconds(6)));
          assertTrue(before.minus(Grant.current(lock).remaining()).toSeconds() >= 5);
        };
    node.withPropertyValues("holdfast.ttl=12s")
        .run(
            context -> {
              reports(context).slow(early);
              reports(context).medium(() -> assertFalse(isLostWithin(Duration.ofSeconds(24))));
            });
  }

  @ParameterizedTest
  @ValueSource(strings = {"other", "*"})
  void jobKeepsItsLockAfterTheApplicationHasStopped(String early) {
    var started = new CompletableFuture<Grant>();
    var mayReturn = new CompletableFuture<Boolean>();
    Runnable body =
        () -> {
          started.complete(Grant.current(lock));
          mayReturn.join();
        };
    node.withPropertyValues(
            "holdfast.close-timeout=50ms", "holdfast.shedlock.early-takeover=" + early)
        .run(
            context -> {
              Reports reports = reports(context);
              Thread.ofPlatform().daemon().start(() -> reports.slow(body));
              until("the job", started::isDone);
            });
    assertFalse(started.join().isHeld());
    assertFalse(isFree());
    mayReturn.complete(true);
    until("the release", this::isFree);
  }

  private boolean outlastsItsLimit(LockProvider provider, String name) {
    SimpleLock taken = provider.lock(Node.limits(name, ZERO, ZERO)).orElseThrow();
    boolean held = Grant.current(prefix + name).isHeld();
    taken.unlock();
    return held;
  }

  private boolean isLostWithin(Duration time) {
    return assertDoesNotThrow(() -> Grant.current(lock).awaitLoss(time));
  }

  private boolean isFree() {
    try (var other = Locks.client().build()) {
      return assertDoesNotThrow(() -> other.inspect(lock)).holders().isEmpty();
    }
  }

  private static Reports reports(ApplicationContext context) {
    return context.getBean(Reports.class);
  }
}
