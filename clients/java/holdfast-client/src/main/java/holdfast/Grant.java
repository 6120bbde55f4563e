package holdfast;

import holdfast.internal.CurrentGrants;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/**
 * One acquisition of a lock, with its fencing token. It belongs to no thread.
 *
 * <p>A grant that is garbage-collected without a release is logged, and stays held until the client
 * is closed: its work may still be running.
 */
public interface Grant extends Held {
  /**
   * Returns this thread's grant of a lock, under {@link HoldfastClient#withLock}, {@link
   * HoldfastClient#asLock}, ShedLock or {@link #makeCurrent}. It may have been lost.
   *
   * @throws InvalidException if the thread has no grant of this lock
   */
  static Grant current(String name) {
    return CurrentGrants.get(name);
  }

  /** Returns all of this thread's {@linkplain #current current} grants, outermost first. */
  static List<Grant> allCurrent() {
    return CurrentGrants.all();
  }

  /** Returns the lock's name. */
  String name();

  /** Returns the fencing token. Pass it unchanged to the resource's gate. */
  String token();

  /** Returns the token's number, which is higher for every later exclusive holder. */
  long tokenNumber();

  /** Returns the header that carries the token to an HTTP gate. */
  default Map<String, String> headers() {
    return Map.of("Fencing-Token", token());
  }

  /** Returns the gates of this grant's options, which were armed when it was acquired. */
  List<Gate> gates();

  /** Returns whether others were waiting for the lock at the last renewal. */
  boolean isContended();

  /** Returns a signed token for the gate with this name, or for unnamed gates if it is empty. */
  String sign(String audience) throws InterruptedException;

  /** Returns a key for the operation that is the same for every holder of the lock. */
  String idempotencyKey(String operation);

  /** Makes this grant {@linkplain #current current} on this thread until the scope is closed. */
  default Scope makeCurrent() {
    return CurrentGrants.bind(this);
  }

  /**
   * Gives the lock up after this time, even if the work is still running. The grant is then lost
   * with the reason {@link LossReason#MAX_HOLD}, and released after any lock-delay. Unlike {@link
   * LockOptions#maxHold}, the client keeps this limit, and a later call replaces it.
   *
   * @throws LockLostException if the grant has already ended
   */
  void expireAfter(Duration limit);

  /**
   * Ends the grant for its holder now, but keeps others out for the delay. This call does not wait.
   * A grant that has been lost is released at once.
   */
  void releaseAfter(Duration delay);

  /** The time for which a grant is current on a thread. */
  interface Scope extends AutoCloseable {
    /** Ends the scope. Any thread may call it, in any order and more than once. */
    @Override
    void close();
  }
}
