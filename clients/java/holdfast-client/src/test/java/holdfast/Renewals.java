package holdfast;

import java.time.Duration;

/** Lets a test wait for a keepalive. */
final class Renewals {
  /** A lease of this length is renewed every five seconds, and survives a stall of twenty. */
  static final Duration TTL = Duration.ofSeconds(30);

  private Renewals() {}

  /** Waits until the grant's lease is renewed. Returns false if the grant ends first. */
  static boolean awaitNext(Grant grant) throws InterruptedException {
    // The order of the readings ensures that a pause between them never looks like a renewal.
    long deadline = grant.remaining().toNanos() + System.nanoTime();
    while (grant.isHeld() && System.nanoTime() + grant.remaining().toNanos() <= deadline) {
      Thread.sleep(20);
    }
    return grant.isHeld();
  }
}
