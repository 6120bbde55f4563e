package holdfast.jdbc;

import holdfast.DeniedException;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import java.sql.SQLException;
import java.util.Optional;
import java.util.Set;

/** Classifies the errors of MySQL and MariaDB, whose SQLSTATEs are often too general. */
final class MySqlErrors {
  // No database is selected, or the database, a table or a procedure does not exist.
  private static final Set<Integer> MISSING = Set.of(1046, 1049, 1146, 1305);

  // Access is denied to the database, the server, a table, a column or a procedure.
  private static final Set<Integer> DENIED = Set.of(1044, 1045, 1142, 1143, 1370);

  private MySqlErrors() {}

  static boolean isMissing(SQLException error) {
    return MISSING.contains(error.getErrorCode());
  }

  /** Returns the error for a statement of the gate that cannot succeed with this configuration. */
  static Optional<HoldfastException> setupError(SQLException error) {
    String summary = SqlErrors.summary(error);
    if (MISSING.contains(error.getErrorCode())) {
      return Optional.of(
          new InvalidException(
              "the database has no gate (" + summary + "): run holdfast gate sql install", error));
    }
    if (DENIED.contains(error.getErrorCode())) {
      return Optional.of(
          new DeniedException(
              summary + ": the gate needs SELECT, INSERT, UPDATE, DELETE and EXECUTE", error));
    }
    // The server cannot fence, the transaction is open or read-only, or the statement is unknown.
    if (SqlErrors.has(error, "ZHF30", "2D000", "25006", "42")) {
      return Optional.of(new InvalidException("cannot use the MySQL gate: " + summary, error));
    }
    return Optional.empty();
  }
}
