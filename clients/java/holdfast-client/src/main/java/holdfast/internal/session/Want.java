package holdfast.internal.session;

import holdfast.InvalidException;
import holdfast.LockNames;
import holdfast.LockOptions;
import holdfast.internal.Checks;
import holdfast.internal.rpc.Json;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/**
 * One lock that a caller asks for.
 *
 * @param name the lock's name
 * @param options its options, apart from the wait
 * @param candidate whether it is for an election
 * @param term how long the holder intends to keep the lock at most, or zero if it has not said
 * @param purpose what the request is for
 */
public record Want(
    String name, LockOptions options, boolean candidate, Duration term, Purpose purpose) {
  /** The requests that a scheduler or an {@link OnceCall} makes. */
  public enum Purpose {
    /** Asks as the options say. */
    ACQUIRE,
    /** Asks the engine for a scheduler's job. It then keeps the number of the lock's last grant. */
    ENGINE_JOB,
    /** Leaves out retryFailed, so that any run of the key refuses it, and is named. */
    FIND_RUN,
    /** Waits until the key's run has ended. Its grant is never used. */
    AWAIT_OUTCOME
  }

  private static final int MAX_SET_SIZE = 1000;

  /** Validates the request before anything is sent. */
  public Want {
    LockNames.validate(name);
    if (options.isRetryFailed()
        && options.getOncePer().isZero()
        && options.getOnceFor().isEmpty()) {
      throw new InvalidException("retryFailed requires oncePer or onceFor");
    }
    if (!options.getRemember().isZero() && options.getOnceFor().isEmpty()) {
      throw new InvalidException("remember requires onceFor");
    }
    if (options.isSkipRunning() && options.getOnceFor().isEmpty()) {
      throw new InvalidException("skipRunning requires onceFor");
    }
  }

  /** Asks for a lock as the options say. */
  public Want(String name, LockOptions options, boolean candidate, Duration term) {
    this(name, options, candidate, term, Purpose.ACQUIRE);
  }

  /** Asks for a lock outside an election, and without a term. */
  public Want(String name, LockOptions options) {
    this(name, options, false, Duration.ZERO);
  }

  /** Returns the members of a set in the order of acquisition. */
  public static List<Want> ofSet(Map<String, LockOptions> members) {
    if (members.isEmpty() || members.size() > MAX_SET_SIZE) {
      throw new InvalidException(
          "the lock set has " + members.size() + " names: want 1 to " + MAX_SET_SIZE);
    }
    List<Want> wants = new ArrayList<>();
    for (String name : LockNames.order(members.keySet())) {
      Want want = new Want(name, members.getOrDefault(name, LockOptions.defaults()));
      if (want.isRun()) {
        throw new InvalidException(
            "lock "
                + Checks.quote(name)
                + " has oncePer or onceFor, which a lock set does not allow: a set that fails would"
                + " use up the run");
      }
      wants.add(want);
    }
    return wants;
  }

  /** Returns whether the options have more than a wait, gates and releaseBeforeCommit. */
  public static boolean hasLockOptions(LockOptions options) {
    return !optionFields(options, Purpose.ACQUIRE).isEmpty()
        || !options.getMinTtl().isZero()
        || options.isSkipRunning();
  }

  Want withPurpose(Purpose other) {
    return new Want(name, options, candidate, term, other);
  }

  /** Returns whether a grant uses up a period or a key. */
  boolean isRun() {
    return hasPeriod() || options.getOnceFor().isPresent();
  }

  /** Returns whether the service records how the work has ended. */
  public boolean hasOutcome() {
    return options.isRetryFailed() || options.getOnceFor().isPresent();
  }

  /** Returns whether a transaction in which it is granted should keep it. */
  boolean isKeptReader() {
    return options.isShared() && !options.isReleaseBeforeCommit() && !hasOutcome() && !candidate;
  }

  /** Returns whether the grant of an earlier shared request has all that this one asks for. */
  boolean mayUseShareOf(Want earlier) {
    String fields = optionFields(options, purpose);
    boolean isPlain = fields.equals(optionFields(LockOptions.defaults().shared(), purpose));
    return (isPlain || fields.equals(optionFields(earlier.options, purpose)))
        && !isRun()
        && options.getMinTtl().compareTo(earlier.options.getMinTtl()) <= 0;
  }

  boolean hasPeriod() {
    return !options.getOncePer().isZero();
  }

  boolean hasLockDelay() {
    return !options.getLockDelay().isZero();
  }

  /** Returns the fields of an AcquireRequest, in the order that the server parses fastest. */
  String fields(Lanes.Lane lane, boolean waits) {
    String wait = waits ? ",\"waitForever\":true" : "";
    StringBuilder json = new StringBuilder(optionFields(options, purpose));
    flag(json, "confirmRun", options.getOnceFor().isPresent());
    flag(json, "awaitOutcome", waits && purpose == Purpose.AWAIT_OUTCOME);
    flag(json, "candidate", candidate);
    flag(json, "job", purpose == Purpose.ENGINE_JOB);
    return lane.field() + ",\"lock\":" + Json.quote(name) + wait + json;
  }

  private static String optionFields(LockOptions options, Purpose purpose) {
    StringBuilder json = new StringBuilder();
    flag(json, "shared", options.isShared());
    if (options.getLimit() > 1) {
      json.append(",\"limit\":").append(options.getLimit());
    }
    options
        .getValue()
        .ifPresent(value -> text(json, "value", Base64.getEncoder().encodeToString(value)));
    millis(json, "lockDelayMs", options.getLockDelay());
    millis(json, "oncePerMs", options.getOncePer());
    options.getOnceFor().ifPresent(key -> text(json, "onceFor", key));
    millis(json, "rememberMs", options.getRemember());
    flag(json, "retryFailed", options.isRetryFailed() && purpose != Purpose.FIND_RUN);
    millis(json, "maxHoldMs", options.getMaxHold());
    return json.toString();
  }

  private static void flag(StringBuilder json, String field, boolean value) {
    if (value) {
      json.append(",\"").append(field).append("\":true");
    }
  }

  private static void text(StringBuilder json, String field, String value) {
    json.append(",\"").append(field).append("\":").append(Json.quote(value));
  }

  private static void millis(StringBuilder json, String field, Duration value) {
    if (!value.isZero()) {
      json.append(",\"").append(field).append("\":").append(value.toMillis());
    }
  }

  /** Returns whether this is a run for a key, on a lock with one holder. */
  public boolean isKeyedRun() {
    return options.getOnceFor().isPresent() && options.getLimit() <= 1;
  }
}
