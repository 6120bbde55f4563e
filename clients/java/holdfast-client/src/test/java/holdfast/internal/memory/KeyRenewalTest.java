package holdfast.internal.memory;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.ClosedException;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.internal.DefaultClient;
import holdfast.internal.config.Settings;
import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A program that asked daily for a yearly key ran it nine times, as the key was forgotten. */
class KeyRenewalTest {
  private volatile int day;
  private final HoldfastClient client =
      new DefaultClient(
          Settings.load(Map.of(), null, Duration.ofDays(1), Duration.ZERO, "test", null, null),
          new MemoryService(() -> Duration.ofDays(day).toNanos()));

  @AfterEach
  void close() {
    client.close();
  }

  @ParameterizedTest
  @CsvSource({"0, 1", "45, 1", "44, 9", "100, 4"})
  void dailyCallsRenewOnlyTheDefault(int remember, int want) throws InterruptedException {
    int runs = 0;
    for (int next = 0; next < 365; next++) {
      day = next;
      runs += ask(remember) ? 1 : 0;
    }
    assertEquals(want, runs);
  }

  @ParameterizedTest
  @CsvSource({
    "0, 0, 22, 45, true",
    "0, 0, 23, 67, false",
    "0, 0, 23, 68, true",
    "0, 30, 23, 45, true",
    "30, 0, 23, 30, true"
  })
  void refusalRenewsInTheSecondHalf(int first, int second, int refusedOn, int lastOn, boolean runs)
      throws InterruptedException {
    assertTrue(ask(first));
    day = refusedOn;
    assertFalse(ask(second));
    day = lastOn;
    assertEquals(runs, ask(0));
  }

  @Test
  void failedRunIsRenewedAndKeepsItsOutcome() {
    assertThrows(
        IllegalStateException.class,
        () ->
            client.runOnceFor(
                "report",
                "2027",
                _ -> {
                  throw new IllegalStateException("failed");
                }));
    for (int next = 30; next <= 90; next += 30) {
      day = next;
      var refusal = assertThrows(ClosedException.class, () -> ask(0));
      assertEquals("failed", refusal.run().orElseThrow().outcome());
    }
  }

  /** Zero days selects the default. */
  private boolean ask(int days) throws InterruptedException {
    LockOptions options = LockOptions.defaults();
    return client.runOnceFor(
        "report",
        "2027",
        days == 0 ? options : options.remember(Duration.ofDays(days)),
        Grant::check);
  }
}
