package holdfast.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.ClosedException;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.LossReason;
import holdfast.Token;
import java.time.Duration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** What the conformance suite does not run on a test double. */
class TestServiceTest {
  private final TestService service = new TestService();
  private final HoldfastClient client = service.client();
  private final HoldfastClient other = service.client("other");

  @AfterEach
  void close() {
    client.close();
    other.close();
  }

  @Test
  void lossIsKnownAtOnceAndStartsTheLockDelay() throws InterruptedException {
    Grant grant = client.acquire("a b", LockOptions.noWait().lockDelay(Duration.ofHours(1)));
    assertEquals("a b", Token.parse(grant.token()).lock());
    service.lose("a b");
    assertFalse(grant.isHeld());
    assertThrows(ClosedException.class, () -> other.acquire("a b", LockOptions.noWait()));
    assertThrows(InvalidException.class, () -> service.lose("a b"));
  }

  @Test
  void waiterIsServedAfterALockDelayAndAfterAClose() throws InterruptedException {
    service.lose(client.acquire("a", LockOptions.noWait().lockDelay(Duration.ofMillis(50))));
    Grant next = other.acquire("a");
    other.close();
    assertTrue(client.acquire("a").tokenNumber() > next.tokenNumber());
  }

  @Test
  void maximumHoldEndsAGrant() {
    LockOptions options = LockOptions.noWait().maxHold(Duration.ofMillis(50));
    var loss =
        assertThrows(
            LockLostException.class, () -> client.runWithLock("a", options, Grant::awaitLoss));
    assertEquals(LossReason.MAX_HOLD, loss.reason());
  }
}
