package holdfast.internal.session;

import holdfast.HoldfastException;
import holdfast.OutcomeUnknownException;
import holdfast.UnavailableException;
import holdfast.internal.PoolWait;
import java.io.EOFException;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.sql.SQLException;
import java.util.Set;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** A temporary reason why a gate is not armed. */
public enum Obstacle {
  /** An older holder's request is still running behind an HTTP gate. */
  UNDRAINED,
  /** An HTTP gate cannot be reached. */
  UNREACHABLE,
  /** An older holder's transaction has not ended, or an application's gate is undrained. */
  DATABASE_UNDRAINED,
  /** The gate's database is down or silent. */
  DATABASE_DOWN,
  /** The gate's pool has given no connection. */
  POOL_FULL;

  private static final int MAX_CAUSES = 20;

  // The server is stopping, starting or full, or it has ended the connection.
  private static final Set<String> OUTAGE_STATES =
      Set.of("57P01", "57P02", "57P03", "57P05", "53300", "08003", "70100");
  private static final Set<Integer> MYSQL_OUTAGE_CODES = Set.of(1040, 1053);

  // PgBouncer gives all its errors one SQLSTATE, including those for a wrong password.
  private static final String POOLER_STATE = "08P01";
  private static final Pattern POOLER_OUTAGE =
      Pattern.compile(
          "no more connections allowed|server down|cannot connect to server|server_login_retry"
              + "|is disabled|query_wait_timeout|server conn crashed");

  /** Classifies the failure to arm a database. Returns null if waiting is unlikely to help. */
  static @Nullable Obstacle ofDatabase(HoldfastException error) {
    if (error.kind().equals("undrained")) {
      return DATABASE_UNDRAINED;
    }
    if (error instanceof OutcomeUnknownException) {
      return DATABASE_DOWN; // arming twice is harmless
    }
    return error instanceof UnavailableException && isDatabaseOutage(error) ? DATABASE_DOWN : null;
  }

  /**
   * Returns whether an error of a driver or a pool shows that its database is away. The SQLSTATE
   * class 08 does not, because drivers also use it for wrong certificates and missing passwords.
   */
  private static boolean isDatabaseOutage(Throwable error) {
    Throwable cause = error;
    for (int depth = 0; cause != null && depth < MAX_CAUSES; depth++) {
      if (cause instanceof PoolWait.Expired) {
        return false; // the interrupt may have broken a healthy connection
      }
      if (isNetworkFailure(cause) || (cause instanceof SQLException sql && isOutage(sql))) {
        return true;
      }
      cause = cause.getCause();
    }
    return false;
  }

  private static boolean isNetworkFailure(Throwable error) {
    return error instanceof SocketException
        || error instanceof SocketTimeoutException
        || error instanceof EOFException
        || error instanceof UnknownHostException; // a stopped container has no name
  }

  private static boolean isOutage(SQLException error) {
    String state = String.valueOf(error.getSQLState());
    if (state.equals(POOLER_STATE)) {
      return POOLER_OUTAGE.matcher(String.valueOf(error.getMessage())).find();
    }
    return OUTAGE_STATES.contains(state) || MYSQL_OUTAGE_CODES.contains(error.getErrorCode());
  }
}
