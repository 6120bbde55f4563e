package holdfast.internal.session;

import static holdfast.internal.Clock.FOREVER;
import static holdfast.internal.Clock.SECOND;
import static holdfast.internal.session.Obstacle.UNDRAINED;
import static holdfast.internal.session.Obstacle.UNREACHABLE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.rpc.Json;
import holdfast.internal.session.GateRetry.Action;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The call and its first attempt begin at time 0. */
class GateRetryTest {
  @Test
  void aGateIsGivenUpAfterAMinuteOrTheExplicitWait() {
    assertDeadlines(retry(FOREVER), 60, 70);
    assertDeadlines(retry(0), 0, 70);
    assertDeadlines(retry(5 * SECOND), 5, 70);
    assertDeadlines(retry(600 * SECOND), 600, 600);
  }

  @Test
  void theTimeoutOfAGateLimitsAnyWait() {
    assertDeadlines(retry(600 * SECOND, 20 * SECOND), 20, 20);
    assertDeadlines(retry(5 * SECOND, 120 * SECOND), 5, 120);
    assertDeadlines(retry(FOREVER, 120 * SECOND), 120, 120);
  }

  /** A wait of -1 is endless. */
  @ParameterizedTest
  @CsvSource({
    "UNDRAINED,           0, 59, true,  KEEP_LOCK",
    "UNDRAINED,          90, 89, true,  KEEP_LOCK",
    "UNDRAINED,          90, 90, true,  FAIL",
    "UNREACHABLE,         0,  0, true,  FAIL",
    "UNREACHABLE,        -1, 59, true,  RELEASE_LOCK",
    "UNREACHABLE,        -1, 60, true,  FAIL",
    "UNREACHABLE,        90, 89, true,  RELEASE_LOCK",
    "UNREACHABLE,        90, 89, false, KEEP_LOCK",
    "DATABASE_UNDRAINED, -1,  0, true,  FAIL",
    "DATABASE_UNDRAINED, 90, 89, true,  KEEP_LOCK",
    "DATABASE_DOWN,      -1,  0, true,  FAIL",
    "DATABASE_DOWN,      90, 89, true,  RELEASE_LOCK",
    "DATABASE_DOWN,      90, 90, true,  FAIL",
    "POOL_FULL,           0,  3, true,  FAIL",
    "POOL_FULL,          -1, 29, true,  RELEASE_LOCK",
    "POOL_FULL,          -1, 30, true,  FAIL",
    "POOL_FULL,          90, 89, true,  RELEASE_LOCK",
    "POOL_FULL,          10, 10, true,  FAIL"
  })
  void decisions(Obstacle obstacle, long wait, long now, boolean canRefund, Action want) {
    GateRetry retry = retry(wait < 0 ? FOREVER : wait * SECOND);
    assertEquals(want, retry.decide(obstacle, 0, now * SECOND, canRefund, false).action());
  }

  @Test
  void thePausesThatAllClientsShare() throws IOException {
    Path file = Path.of("../../conformance/testdata/retry-pauses.json");
    List<Json> cases = Json.parse(Files.readAllBytes(file)).objects("cases");
    assertFalse(cases.isEmpty());
    for (int i = 0; i < 20; i++) { // the back-off is random
      cases.forEach(GateRetryTest::assertPause);
    }
  }

  private static void assertPause(Json c) {
    long wait = c.has("wait") ? nanos(c.text("wait")) : FOREVER;
    GateRetry retry = new GateRetry(new Wait(wait, wait, null), 0, c.flag("election"));
    Obstacle obstacle =
        Obstacle.valueOf(c.text("obstacle").replace('-', '_').toUpperCase(Locale.ROOT));
    for (long i = 0; i < c.number("earlier"); i++) {
      retry.decide(obstacle, 0, 0, true, c.flag("contended"));
    }
    var decision = retry.decide(obstacle, 0, nanos(c.text("took")), true, c.flag("contended"));
    var actions =
        Map.of("fail", Action.FAIL, "keep", Action.KEEP_LOCK, "give-back", Action.RELEASE_LOCK);
    String name = c.text("name") + ": " + decision;
    assertEquals(actions.get(c.text("action")), decision.action(), name);
    assertTrue(decision.pause() >= nanos(c.text("least")), name);
    assertTrue(decision.pause() <= nanos(c.text("most")), name);
  }

  private static long nanos(String seconds) {
    return Math.round(Double.parseDouble(seconds) * SECOND);
  }

  /** A silent gate kept the lock for a minute. A wait or a timeout of -1 is endless. */
  @ParameterizedTest
  @CsvSource({
    "90,    2, -1, 15",
    "-1,    2, -1, 15",
    "90,   30, -1, 30",
    "90, 3600, -1, 60",
    "90,    2, 40, 40",
    " 0,    2, -1, 60"
  })
  void theLimitOfARequest(long wait, long lease, long timeout, long want) {
    GateRetry retry =
        retry(wait < 0 ? FOREVER : wait * SECOND, timeout < 0 ? FOREVER : timeout * SECOND);
    assertEquals(want * SECOND, retry.httpLimit(0, retry.longestSilence(lease * SECOND)));
  }

  /** A stall of 20 s left a host idle for 150 s. A timeout of -1 is endless. */
  @ParameterizedTest
  @CsvSource({"15, 15, -1, true", "3, 15, -1, false", "60, 60, -1, false", "40, 15, 40, false"})
  void onlyTheFirstSilenceHasAShortPause(long took, long limit, long timeout, boolean want) {
    GateRetry retry = retry(600 * SECOND, timeout < 0 ? FOREVER : timeout * SECOND);
    assertEquals(want, retry.noteFirstSilence(took * SECOND, limit * SECOND));
    assertFalse(retry.noteFirstSilence(took * SECOND, limit * SECOND));
  }

  @Test
  void theLastRequestOfAWaitGetsTwoSeconds() {
    GateRetry retry = retry(90 * SECOND);
    retry.decide(UNREACHABLE, 0, 60 * SECOND, true, false);
    assertEquals(2 * SECOND, retry.httpLimit(90 * SECOND, 60 * SECOND));
  }

  /** After a long holder, the attempt had only 200 ms. */
  @Test
  void theTimeInTheQueueShortensNoAttempt() {
    GateRetry retry = retry(600 * SECOND, 20 * SECOND);
    long pause = retry.decide(UNREACHABLE, 0, 0, true, false).pause();
    assertEquals(20 * SECOND - pause, retry.httpLimit(300 * SECOND, 15 * SECOND));
    assertEquals(
        Action.FAIL, retry.decide(UNREACHABLE, 300 * SECOND, 300 * SECOND, true, false).action());
  }

  @ParameterizedTest
  @CsvSource({
    " 3,  3, 0,   13, false",
    " 3,  1, 0,   13, true",
    "12,  1, 0,   13, true",
    "13,  1, 0,   13, false",
    "30,  1, 0, 3600, false",
    " 9, 99, 5,   13, true",
    "10, 99, 5,   13, false"
  })
  void theLockIsKeptOnlyWhileThePoolServes(
      long waited, long quiet, long lastWait, long lease, boolean want) {
    assertEquals(
        want,
        GateRetry.keepsLockForPool(
            waited * SECOND, quiet * SECOND, lastWait * SECOND, lease * SECOND));
  }

  private static GateRetry retry(long wait) {
    return retry(wait, FOREVER);
  }

  private static GateRetry retry(long wait, long timeout) {
    GateRetry retry = new GateRetry(new Wait(wait, wait, null), 0, false);
    retry.setTimeout(timeout);
    return retry;
  }

  private static void assertDeadlines(GateRetry retry, long unreachable, long undrained) {
    for (long second = 0; second < 2; second++) {
      assertEquals(unreachable * SECOND, retry.deadline(UNREACHABLE, second * SECOND));
      assertEquals(undrained * SECOND, retry.deadline(UNDRAINED, (10 + second) * SECOND));
    }
  }
}
