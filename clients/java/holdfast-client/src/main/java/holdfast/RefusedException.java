package holdfast;

import static java.util.Map.entry;

import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/**
 * A gate refused the token, and nothing was written.
 *
 * <p>{@link #kind} is "stale" if a newer holder exists, "undrained" if an older write blocks the
 * gate, "unarmed" if the holder has not armed it, or "aborted" if the transaction had already
 * failed. Other kinds point to the configuration.
 */
public final class RefusedException extends HoldfastException {
  private static final long serialVersionUID = 1L;

  private static final String ARM_ADVICE =
      "acquire the lock again with this gate in LockOptions.arm, and read only after that; "
          + "if you did, the gate has lost its mark";

  private static final Map<String, String> KIND_OF_SQL_STATE =
      Map.ofEntries(
          entry("ZHF01", "stale"),
          entry("ZHF10", "malformed"),
          entry("ZHF11", "malformed"),
          entry("ZHF12", "domain"),
          entry("ZHF13", "lock"),
          entry("ZHF14", "slot"),
          entry("ZHF15", "stale"),
          entry("ZHF16", "fork"),
          entry("ZHF17", "shared"),
          entry("ZHF18", "revocation"),
          entry("ZHF19", "unarmed"),
          entry("ZHF20", "bad-record"),
          entry("ZHF21", "expired"),
          entry("ZHF22", "template"));

  /** Creates the error without a cause. */
  public RefusedException(String kind, String detail) {
    this(kind, detail, null);
  }

  /** Creates the error with its cause. */
  public RefusedException(String kind, String detail, @Nullable Throwable cause) {
    super(kind, "refused by the gate (" + kind + "): " + withAdvice(kind, detail), cause);
  }

  private static String withAdvice(String kind, String detail) {
    return kind.equals("unarmed") ? ARM_ADVICE + " (" + detail + ")" : detail;
  }

  /**
   * Finds a refusal among an exception's causes, where frameworks and JDBC batches put it. An
   * {@link SQLException} with one of the SQL gate's states counts as a refusal.
   */
  public static Optional<RefusedException> find(@Nullable Throwable error) {
    Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    Deque<Throwable> pending = new ArrayDeque<>();
    Optional.ofNullable(error).ifPresent(pending::add);
    while (!pending.isEmpty()) {
      Throwable next = pending.remove();
      if (!seen.add(next)) {
        continue;
      }
      if (next instanceof RefusedException refusal) {
        return Optional.of(refusal);
      }
      if (next instanceof SQLException sql) {
        String kind = KIND_OF_SQL_STATE.get(String.valueOf(sql.getSQLState()));
        if (kind != null) {
          return Optional.of(new RefusedException(kind, String.valueOf(sql.getMessage()), error));
        }
        Optional.ofNullable(sql.getNextException()).ifPresent(pending::add);
      }
      Optional.ofNullable(next.getCause()).ifPresent(pending::add);
    }
    return Optional.empty();
  }
}
