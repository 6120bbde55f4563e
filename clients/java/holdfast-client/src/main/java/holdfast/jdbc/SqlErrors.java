package holdfast.jdbc;

import static java.util.stream.Collectors.joining;

import java.sql.SQLException;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Optional;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Classifies errors by their SQLSTATE. */
final class SqlErrors {
  static final String OTHER_TRANSACTION = "ZHF04";
  static final String TRANSACTION_FAILED = "25P02";
  static final String IDLE_TIMEOUT = "25P03";
  static final String QUERY_CANCELED = "57014";

  private SqlErrors() {}

  /** Returns the outermost JDBC error among an exception and its causes. */
  static Optional<SQLException> find(@Nullable Throwable error) {
    Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    for (Throwable next = error; next != null && seen.add(next); next = next.getCause()) {
      if (next instanceof SQLException sql) {
        return Optional.of(sql);
      }
    }
    return Optional.empty();
  }

  static boolean has(SQLException error, String... statePrefixes) {
    String state = error.getSQLState();
    for (String prefix : statePrefixes) {
      if (state != null && state.startsWith(prefix)) {
        return true;
      }
    }
    return false;
  }

  static boolean isStale(SQLException error) {
    return has(error, "ZHF01", "ZHF15");
  }

  /** Returns whether the schema or a function of the gate is missing. */
  static boolean isNotInstalled(SQLException error) {
    return has(error, "3F000", "42883");
  }

  /** Returns whether this is a serialization failure, a deadlock or a lock timeout. */
  static boolean isConflict(SQLException error) {
    return has(error, "40001", "40P01", "55P03");
  }

  /** Returns whether the database rejected the credentials or a privilege is missing. */
  static boolean isDenied(SQLException error) {
    return has(error, "28", "42501");
  }

  /** Returns whether a commit may have taken effect despite this error. */
  static boolean isUncertain(SQLException error) {
    return error.getSQLState() == null || has(error, "08", "40003", "53", "57", "58", "XX");
  }

  /** Returns the first two lines, since the driver puts the server's hint in the second. */
  static String summaryWithHint(SQLException error) {
    return String.valueOf(error.getMessage())
        .lines()
        .limit(2)
        .map(String::strip)
        .collect(joining(". "));
  }

  /** Returns the first line of the message, without the details and the stack of functions. */
  static String summary(Throwable error) {
    return String.valueOf(error.getMessage()).lines().findFirst().orElse("");
  }
}
