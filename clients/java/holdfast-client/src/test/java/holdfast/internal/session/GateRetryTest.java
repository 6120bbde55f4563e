package holdfast.internal.session;

import static holdfast.internal.Clock.FOREVER;
import static holdfast.internal.Clock.MILLISECOND;
import static holdfast.internal.Clock.SECOND;
import static holdfast.internal.session.Obstacle.UNDRAINED;
import static holdfast.internal.session.Obstacle.UNREACHABLE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.session.GateRetry.Action;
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
    assertEquals(want, retry.decide(obstacle, 0, now * SECOND, canRefund).action());
  }

  @Test
  void pausesDoubleUpToTwoSeconds() {
    GateRetry retry = retry(600 * SECOND);
    for (long longest : new long[] {250, 500, 1000, 2000, 2000}) {
      long pause = retry.decide(UNREACHABLE, 0, 0, true).pause() / MILLISECOND;
      assertTrue(pause >= longest / 2 && pause <= longest, pause + " ms");
    }
  }

  @Test
  void aSlowAttemptEarnsALongPauseWithinTheWait() {
    assertEquals(
        590 * SECOND, retry(FOREVER - 1).decide(UNREACHABLE, 0, 60 * SECOND, true).pause());
    GateRetry retry = retry(90 * SECOND);
    assertEquals(60 * SECOND, retry.httpLimit(0));
    assertEquals(30 * SECOND, retry.decide(UNREACHABLE, 0, 60 * SECOND, true).pause());
    assertEquals(2 * SECOND, retry.httpLimit(90 * SECOND));
  }

  /** After a long holder, the attempt had only 200 ms. */
  @Test
  void theTimeInTheQueueShortensNoAttempt() {
    GateRetry retry = retry(600 * SECOND, 20 * SECOND);
    long pause = retry.decide(UNREACHABLE, 0, 0, true).pause();
    assertEquals(20 * SECOND - pause, retry.httpLimit(300 * SECOND));
    assertEquals(Action.FAIL, retry.decide(UNREACHABLE, 300 * SECOND, 300 * SECOND, true).action());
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
    GateRetry retry = new GateRetry(new Wait(wait, wait, null), 0);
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
