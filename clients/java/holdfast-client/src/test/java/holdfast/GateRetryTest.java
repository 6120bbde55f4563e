package holdfast;

import static holdfast.GateRetry.Obstacle.UNDRAINED;
import static holdfast.GateRetry.Obstacle.UNREACHABLE;
import static holdfast.internal.Clock.FOREVER;
import static holdfast.internal.Clock.SECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import org.junit.jupiter.api.Test;

class GateRetryTest {
  @Test
  void aGateIsGivenUpAfterAMinuteOrTheExplicitWait() {
    assertDeadlines(new GateRetry(FOREVER, null), 60, 70);
    assertDeadlines(new GateRetry(0, null), 0, 70);
    assertDeadlines(new GateRetry(5 * SECOND, null), 5, 70);
    assertDeadlines(new GateRetry(600 * SECOND, null), 600, 600);
  }

  @Test
  void theTimeoutOfAGateLimitsAnyWait() {
    assertDeadlines(new GateRetry(600 * SECOND, Duration.ofSeconds(20)), 20, 20);
    assertDeadlines(new GateRetry(5 * SECOND, Duration.ofMinutes(2)), 5, 120);
  }

  private static void assertDeadlines(GateRetry retry, long unreachable, long undrained) {
    for (long second = 0; second < 2; second++) {
      assertEquals(unreachable * SECOND, retry.deadline(UNREACHABLE, second * SECOND));
      assertEquals(undrained * SECOND, retry.deadline(UNDRAINED, (10 + second) * SECOND));
    }
  }
}
