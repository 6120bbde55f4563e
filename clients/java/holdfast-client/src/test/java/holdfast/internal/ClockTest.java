package holdfast.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class ClockTest {
  private static final long MINUTE_MILLIS = 60_000;
  private static final long MINUTE = MINUTE_MILLIS * Clock.MILLISECOND;

  private long monotonic = -5 * MINUTE;
  private long wall = 1_800_000_000_000L;
  private long boot = 1000;

  @Test
  void aSuspendCountsAndAChangeOfTheWallClockDoesNot() {
    Clock clock = new Clock(() -> monotonic, () -> wall, () -> boot);
    long start = clock.read();
    monotonic += MINUTE;
    wall += MINUTE_MILLIS;
    boot += MINUTE_MILLIS;
    assertEquals(MINUTE, clock.read() - start);

    wall += MINUTE_MILLIS;
    boot += MINUTE_MILLIS;
    assertEquals(2 * MINUTE, clock.read() - start);

    for (long step : new long[] {60 * MINUTE_MILLIS, -90 * MINUTE_MILLIS}) {
      wall += step;
      assertEquals(2 * MINUTE, clock.read() - start);
    }
  }

  @Test
  void withoutTheBootClockEveryForwardJumpCounts() {
    Clock clock = new Clock(() -> monotonic, () -> wall, () -> -1);
    long start = clock.read();
    wall -= 5 * MINUTE_MILLIS;
    assertEquals(0, clock.read() - start);
    wall += MINUTE_MILLIS;
    assertEquals(MINUTE, clock.read() - start);
  }
}
