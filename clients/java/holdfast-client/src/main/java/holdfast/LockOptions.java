package holdfast;

import static java.util.Objects.requireNonNull;

import holdfast.internal.Checks;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/**
 * How to acquire a lock. Instances are immutable: start with the wait, and each further call
 * returns a changed copy. A value that is out of range throws {@link InvalidException}.
 *
 * <pre>{@code
 * LockOptions.waitAtMost(Duration.ofSeconds(30)).maxHold(Duration.ofMinutes(5)).arm(gate)
 * }</pre>
 */
public final class LockOptions {
  private static final int MAX_PERMITS = 10_000;
  private static final int MAX_VALUE_BYTES = 4096;
  private static final int MAX_KEY_BYTES = 128;
  private static final Duration MILLISECOND = Duration.ofMillis(1);
  private static final Duration MAX_PERIOD = Duration.ofDays(400);
  private static final LockOptions DEFAULTS = new LockOptions(new Values());

  // Never changed after construction. The final field publishes it safely.
  private final Values values;

  private LockOptions(Values values) {
    this.values = values;
  }

  /** Returns options without an explicit wait. Only the calls that try a lock then do not wait. */
  public static LockOptions defaults() {
    return DEFAULTS;
  }

  /** Returns options that wait until the lock is granted. Waiters are served in order. */
  public static LockOptions waitForever() {
    return waitAtMost(ChronoUnit.FOREVER.getDuration());
  }

  /** Returns options that try once. */
  public static LockOptions noWait() {
    return waitAtMost(Duration.ZERO);
  }

  /**
   * Returns options that give up after this long. The wait also covers an outage of the service,
   * and gates that cannot be armed yet.
   */
  public static LockOptions waitAtMost(Duration wait) {
    Values changed = new Values();
    changed.maxWait = Checks.notNegative("wait", wait);
    return new LockOptions(changed);
  }

  /** Adds gates to arm, in order, before the caller gets the grant. */
  public LockOptions arm(Gate... gates) {
    return arm(List.of(gates));
  }

  /** Adds gates to arm from a list. */
  public LockOptions arm(List<? extends Gate> gates) {
    List<Gate> all = new ArrayList<>(values.gates);
    for (Gate gate : gates) {
      if (!all.contains(requireNonNull(gate, "gate"))) {
        all.add(gate);
      }
    }
    Values changed = values.copy();
    changed.gates = List.copyOf(all);
    return new LockOptions(changed);
  }

  /** Holds the lock together with other shared holders. */
  public LockOptions shared() {
    Values changed = values.copy();
    changed.shared = true;
    return consistent(changed);
  }

  /** Admits this many holders, from 1 to 10,000. All of them must give the same number. */
  public LockOptions limit(int permits) {
    if (permits < 1 || permits > MAX_PERMITS) {
      throw new InvalidException("limit is " + permits + ": want 1 to " + MAX_PERMITS);
    }
    Values changed = values.copy();
    changed.limit = permits;
    return consistent(changed);
  }

  /** Publishes this text with the grant, as UTF-8. */
  public LockOptions value(String value) {
    return value(Checks.utf8("value", value));
  }

  /** Publishes up to 4,096 bytes with the grant. */
  public LockOptions value(byte[] value) {
    if (value.length > MAX_VALUE_BYTES) {
      throw new InvalidException(
          "value has " + value.length + " bytes: want at most " + MAX_VALUE_BYTES);
    }
    Values changed = values.copy();
    changed.value = value.clone();
    return new LockOptions(changed);
  }

  /** Has the service revoke the grant after this long. Without it, hung work keeps the lock. */
  public LockOptions maxHold(Duration maxHold) {
    Values changed = values.copy();
    changed.maxHold = Checks.between("maxHold", maxHold, MILLISECOND, MAX_PERIOD);
    return new LockOptions(changed);
  }

  /** Keeps the lock closed this long if the grant ends without a release. */
  public LockOptions lockDelay(Duration lockDelay) {
    Values changed = values.copy();
    changed.lockDelay = Checks.between("lockDelay", lockDelay, Duration.ZERO, MAX_PERIOD);
    return new LockOptions(changed);
  }

  /**
   * Gives this grant a TTL of up to one day, if that is longer than the client's. It then survives
   * longer pauses and outages, but also outlives a dead process for that long.
   *
   * <p>Each TTL takes a session, and a client may use 64 at a time.
   */
  public LockOptions minTtl(Duration ttl) {
    Values changed = values.copy();
    changed.minTtl = Checks.between("minTtl", ttl, Duration.ZERO, Duration.ofDays(1));
    return new LockOptions(changed);
  }

  /** Keeps a minimum interval between runs: the grant closes the lock for 90% of the period. */
  public LockOptions oncePer(Duration period) {
    Values changed = values.copy();
    changed.oncePer = Checks.between("oncePer", period, MILLISECOND, MAX_PERIOD);
    return consistent(changed);
  }

  /**
   * Runs once for this key, such as a date. Only the calls that run the work accept it. In {@link
   * HoldfastClient#withLock}, a key that is running or has run throws {@link ClosedException}.
   */
  public LockOptions onceFor(String key) {
    Checks.name("onceFor", key, MAX_KEY_BYTES);
    Values changed = values.copy();
    changed.onceFor = key;
    return consistent(changed);
  }

  /**
   * Has the service keep a {@link #onceFor} key this long after its run. The default is 45 days,
   * which a call that the key refuses renews once half of it has passed.
   */
  public LockOptions remember(Duration remember) {
    Values changed = values.copy();
    changed.remember = Checks.between("remember", remember, Duration.ofSeconds(1), MAX_PERIOD);
    return new LockOptions(changed);
  }

  /** With {@link #onceFor} or {@link #oncePer}, lets work that failed or was lost run again. */
  public LockOptions retryFailed() {
    Values changed = values.copy();
    changed.retryFailed = true;
    return consistent(changed);
  }

  /**
   * Has {@link HoldfastClient#runOnceFor} return false for a key that is running elsewhere,
   * although that run may still fail. A scheduler should pass it, so that its threads do not wait.
   */
  public LockOptions skipRunning() {
    Values changed = values.copy();
    changed.skipRunning = true;
    return consistent(changed);
  }

  /**
   * Lets the lock end inside a Spring transaction. The starter otherwise refuses an exclusive lock
   * there, and keeps a shared one until the transaction ends. The next holder may then read before
   * that transaction has committed, so pass it only if the lock guards none of its writes, or if
   * you release the lock after the commit yourself.
   */
  public LockOptions releaseBeforeCommit() {
    Values changed = values.copy();
    changed.releaseBeforeCommit = true;
    return new LockOptions(changed);
  }

  /** Returns the explicit wait, if there is one. */
  public Optional<Duration> getWait() {
    return Optional.ofNullable(values.maxWait);
  }

  /** Returns the gates to arm. */
  public List<Gate> getGates() {
    return values.gates;
  }

  /** Returns whether the lock is to be shared. */
  public boolean isShared() {
    return values.shared;
  }

  /** Returns the number of holders that the lock admits. */
  public int getLimit() {
    return values.limit;
  }

  /** Returns the value to publish. */
  public Optional<byte[]> getValue() {
    byte[] value = values.value;
    return value == null ? Optional.empty() : Optional.of(value.clone());
  }

  /** Returns the maximum hold time, or zero for none. */
  public Duration getMaxHold() {
    return values.maxHold;
  }

  /** Returns the lock-delay, or zero for none. */
  public Duration getLockDelay() {
    return values.lockDelay;
  }

  /** Returns the minimum TTL, or zero for none. */
  public Duration getMinTtl() {
    return values.minTtl;
  }

  /** Returns the once-per period, or zero for none. */
  public Duration getOncePer() {
    return values.oncePer;
  }

  /** Returns the once-for key. */
  public Optional<String> getOnceFor() {
    return Optional.ofNullable(values.onceFor);
  }

  /** Returns how long the once-for key is kept, or zero for the default. */
  public Duration getRemember() {
    return values.remember;
  }

  /** Returns whether failed work may run again. */
  public boolean isRetryFailed() {
    return values.retryFailed;
  }

  /** Returns whether a running key is to be skipped. */
  public boolean isSkipRunning() {
    return values.skipRunning;
  }

  /** Returns whether the lock may be taken inside a transaction. */
  public boolean isReleaseBeforeCommit() {
    return values.releaseBeforeCommit;
  }

  private static LockOptions consistent(Values values) {
    if (values.skipRunning && values.retryFailed) {
      throw new InvalidException("skipRunning excludes retryFailed, which waits to take over");
    }
    if (values.shared && values.limit > 1) {
      throw new InvalidException("shared and limit exclude each other");
    }
    if (values.onceFor != null && (!values.oncePer.isZero() || values.shared || values.limit > 1)) {
      throw new InvalidException("onceFor excludes oncePer, shared and limit");
    }
    return new LockOptions(values);
  }

  private static final class Values {
    @Nullable Duration maxWait;
    List<Gate> gates = List.of();
    boolean shared;
    int limit = 1;
    byte @Nullable [] value;
    Duration maxHold = Duration.ZERO;
    Duration lockDelay = Duration.ZERO;
    Duration minTtl = Duration.ZERO;
    Duration oncePer = Duration.ZERO;
    @Nullable String onceFor;
    Duration remember = Duration.ZERO;
    boolean retryFailed;
    boolean skipRunning;
    boolean releaseBeforeCommit;

    Values copy() {
      Values copy = new Values();
      copy.maxWait = maxWait;
      copy.gates = gates;
      copy.shared = shared;
      copy.limit = limit;
      copy.value = value;
      copy.maxHold = maxHold;
      copy.lockDelay = lockDelay;
      copy.minTtl = minTtl;
      copy.oncePer = oncePer;
      copy.onceFor = onceFor;
      copy.remember = remember;
      copy.retryFailed = retryFailed;
      copy.skipRunning = skipRunning;
      copy.releaseBeforeCommit = releaseBeforeCommit;
      return copy;
    }
  }
}
