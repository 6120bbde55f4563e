package holdfast.internal.engine;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNullElse;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import holdfast.internal.Clock;
import holdfast.internal.PostgresDriver;
import holdfast.internal.Workers;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/**
 * At most one connection, which is opened when it is needed, and closed when it is idle or broken.
 * Threads take turns. Behind a pooler, each transaction brings its own settings, because each may
 * get another session.
 */
final class Link {
  private static final int OLDEST_VERSION = 13;
  private static final long STANDBY_PATIENCE = 60 * Clock.SECOND;
  private static final long LOGIN_PAUSE = 200 * Clock.MILLISECOND;
  private static final long MIN_TIMEOUT = Clock.SECOND;

  // The functions must see what was committed while they waited for a row, and only a warning
  // reports an unconfirmed commit. A long wait for one row would delay all other locks.
  private static final String LIMITS =
      "SET %1$s statement_timeout = 0; SET %1$s client_min_messages = warning; SET %1$s lock_timeout = 500;\n";
  private static final String SESSION_SETTINGS =
      "SET default_transaction_isolation = 'read committed'; " + LIMITS.formatted("SESSION");
  private static final String TRANSACTION_SETTINGS =
      "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; " + LIMITS.formatted("LOCAL");

  private final Login login;
  private final Failures failures;
  private final Workers workers;
  private final long idleTime;
  private final ReentrantLock turn = new ReentrantLock(/* fair= */ true);
  private volatile @Nullable Connection connection;
  private volatile boolean closed;
  private volatile boolean answered;
  private volatile boolean direct;
  private volatile Runnable reconnected = () -> {};

  // Only the thread that has the turn uses these.
  private Json server = Json.EMPTY;
  private String prefix = TRANSACTION_SETTINGS;
  private String abandonedBackend = "";
  private @Nullable RpcException loginFailure;
  private boolean wasBroken;
  private boolean isPrepared;
  private long nextLoginAt;
  private long usedAt;
  private int host; // of the latest login
  private long standbyDeadline = Clock.FOREVER;

  /** Why a write is refused, if the primary may be a host that could not be reached. */
  private @Nullable RpcException absentHost;

  /** What a transaction has selected, and whether it has raised a warning. */
  private record Result(Json value, boolean warned) {
    Json answer() {
      List<Json> answers = value.objects("answers");
      return answers.isEmpty() ? Json.EMPTY : answers.getFirst();
    }
  }

  @FunctionalInterface
  interface Work<T> {
    T run(Connection connection) throws SQLException;
  }

  Link(Login login, Failures failures, Workers workers, long idleTime) {
    this.idleTime = idleTime;
    this.login = login;
    this.failures = failures;
    this.workers = workers;
  }

  /** Runs a query for one call, and returns its answer. */
  Json ask(String sql, long timeout) throws RpcException {
    return checked(answers(use(timeout, open -> transact(open, sql)), 1).getFirst());
  }

  /** Makes a list of calls in one transaction. Each answer has yet to be {@link #checked}. */
  List<Json> serve(List<? extends Map<String, ?>> calls, long timeout) throws RpcException {
    return answers(use(timeout, open -> serve(open, calls)), calls.size());
  }

  private Result serve(Connection open, List<? extends Map<String, ?>> calls) throws SQLException {
    if (!direct) {
      return transact(open, Queries.ofCalls(calls));
    }
    String preparation = isPrepared ? "" : Queries.preparation();
    isPrepared = false; // a failure may precede the preparation
    Result result = transact(open, preparation + Queries.ofPreparedCalls(calls));
    isPrepared = true;
    return result;
  }

  private List<Json> answers(Result result, int count) throws RpcException {
    answered = true;
    // If its wait for a standby is cancelled, a commit succeeds with a warning.
    if (result.warned() && result.value().flag("has_standbys")) {
      throw failures.temporary("the standbys have not confirmed the commit");
    }
    List<Json> answers = result.value().objects("answers");
    if (answers.size() != count) {
      throw failures.temporary("the session ended during the call");
    }
    return answers;
  }

  /** Returns an answer, unless it says that the session has ended. */
  static Json checked(Json answer) throws RpcException {
    String state = answer.text("state");
    // A run's outcome counts, even if its session has ended before the call was repeated.
    if (state.equals("lost") || (answer.flag("is_lost") && !state.equals("recorded"))) {
      throw RpcException.sessionLost();
    }
    return answer;
  }

  /** Runs statements that select no answer. */
  void execute(String sql, long timeout) throws RpcException {
    use(timeout, open -> transact(open, sql));
  }

  /** Runs work on the connection. The timeout applies to the turn, the login and each reply. */
  <T> T use(long wanted, Work<T> work) throws RpcException {
    long timeout = Math.max(wanted, MIN_TIMEOUT);
    awaitTurn(timeout);
    try {
      Connection open = connect(timeout);
      open.setNetworkTimeout(Runnable::run, (int) (timeout / Clock.MILLISECOND));
      return work.run(open);
    } catch (SQLException e) {
      RpcException error = classify(e);
      if (error.isTimeout()) {
        login.tryLast(host);
        abandonedBackend = direct ? server.text("backend") : "";
      }
      if (Failures.breaksConnection(e)) {
        wasBroken = true;
        disconnect();
      }
      throw error;
    } catch (RuntimeException | Error e) {
      abort(); // the driver may have stopped in the middle of a message
      throw e;
    } finally {
      usedAt = Clock.now();
      turn.unlock();
    }
  }

  private RpcException classify(SQLException error) {
    RpcException failure = failures.ofStatement(error, server.flag("is_read_only"));
    return failure.isMisconfigured() && absentHost != null ? absentHost : failure;
  }

  /** Sets an action for each login that replaces a broken connection. It must not block. */
  void onReconnect(Runnable action) {
    reconnected = action;
  }

  boolean isConnected() {
    return connection != null;
  }

  /** Returns whether the latest login has met no pooler. */
  boolean isDirect() {
    return direct;
  }

  boolean hasAnswered() {
    return answered;
  }

  /** Closes the connection, and ends its statement. The next use logs in again. */
  void disconnect() {
    if (!turn.tryLock()) {
      abort();
      return;
    }
    try (Connection open = connection) {
      connection = null;
    } catch (SQLException e) {
      // The socket is closed anyway.
    } finally {
      turn.unlock();
    }
  }

  /** Like {@link #disconnect}, but refuses all later uses. */
  void close() {
    closed = true;
    disconnect();
  }

  private void abort() {
    Connection open = connection;
    connection = null;
    try {
      if (open != null) {
        open.abort(Runnable::run);
      }
    } catch (SQLException e) {
      // It is closed already.
    }
  }

  private void awaitTurn(long timeout) throws RpcException {
    try {
      if (!turn.tryLock(timeout, NANOSECONDS)) {
        throw failures.temporary("an earlier statement has not been answered in time");
      }
    } catch (InterruptedException e) {
      throw failures.temporary("the call was interrupted");
    }
  }

  private Connection connect(long timeout) throws RpcException {
    Connection open = connection;
    if (open != null) {
      return open;
    }
    // In an outage, the calls that have queued behind one login share its failure.
    if (loginFailure != null && Clock.now() < nextLoginAt) {
      throw loginFailure;
    }
    try {
      return logIn(timeout);
    } catch (RpcException e) {
      disconnect();
      loginFailure = e;
      nextLoginAt = Clock.now() + LOGIN_PAUSE;
      throw e;
    }
  }

  private Connection logIn(long timeout) throws RpcException {
    Connection open = findPrimary(timeout);
    standbyDeadline = Clock.FOREVER;
    try {
      direct = server.text("pid").equals(PostgresDriver.loginProcess(open)); // a pooler invents one
      if (direct) {
        prefix = "";
        transact(open, SESSION_SETTINGS);
      }
      endAbandonedBackend(open);
      scheduleIdleCheck(open, idleTime);
      if (wasBroken) {
        wasBroken = false;
        reconnected.run();
      }
      return open;
    } catch (SQLException e) {
      throw failures.ofLogin(e);
    }
  }

  /**
   * Connects to the first host that accepts writes, or else to a read-only one that is no standby.
   * The cases are in the conformance suite's postgresql-read-only.json.
   */
  private Connection findPrimary(long timeout) throws RpcException {
    int first = login.firstHost();
    int readOnlyHost = -1;
    RpcException failure = null;
    absentHost = null;
    for (int i = 0; i < login.hostCount(); i++) {
      int candidate = (first + i) % login.hostCount();
      try {
        Connection open = visit(candidate, timeout);
        boolean isPrimary = !server.flag("is_standby");
        if (isPrimary && (!server.flag("is_read_only") || login.hostCount() == 1)) {
          login.tryFirst(candidate);
          return open;
        }
        if (isPrimary && readOnlyHost < 0) {
          readOnlyHost = candidate;
        }
      } catch (RpcException e) {
        // An outage of one host must not hide a wrong password.
        if (failure == null || !failure.isMisconfigured()) {
          failure = e;
        }
      }
      disconnect();
    }
    if (readOnlyHost >= 0) {
      absentHost = failure;
      return visit(readOnlyHost, timeout);
    }
    if (failure != null) {
      standbyDeadline = Clock.FOREVER;
      throw failure;
    }
    // A standby may be about to be promoted.
    standbyDeadline = Math.min(standbyDeadline, Clock.now() + STANDBY_PATIENCE);
    throw failures.ofStandby(/* mayPass= */ Clock.now() < standbyDeadline);
  }

  /** Connects to one host, and reads what kind of server it is. */
  private Connection visit(int candidate, long timeout) throws RpcException {
    try {
      checkOpen();
      Connection open = login.connect(candidate, timeout);
      connection = open;
      host = candidate;
      checkOpen(); // closing may not have seen this connection
      prefix = TRANSACTION_SETTINGS;
      isPrepared = false;
      server = transact(open, Queries.of("describe", Map.of())).answer();
      checkVersion();
      return open;
    } catch (SQLException e) {
      throw failures.ofLogin(e);
    }
  }

  private void checkOpen() throws RpcException {
    if (closed) {
      throw failures.temporary("the client is closed");
    }
  }

  private void checkVersion() throws RpcException {
    if (server.number("version") < OLDEST_VERSION) {
      String message =
          "%s has version %s: want %d or later"
              .formatted(login, server.text("version"), OLDEST_VERSION);
      throw RpcException.misconfigured(message, /* denied= */ false, null);
    }
  }

  /**
   * A backend that waits for a standby does not notice that its client has gone, so the retries
   * would use up the server's connections.
   */
  private void endAbandonedBackend(Connection open) throws SQLException {
    String backend = abandonedBackend;
    abandonedBackend = "";
    try {
      if (!backend.isEmpty()) {
        transact(open, Queries.of("terminate", Map.of("backend", backend)));
      }
    } catch (SQLException e) {
      if (Failures.breaksConnection(e)) { // otherwise the role lacks the right
        throw e;
      }
    }
  }

  private void scheduleIdleCheck(Connection open, long delay) {
    workers.runLater(delay, () -> workers.runShort(() -> closeIfIdle(open)));
  }

  @SuppressWarnings("ReferenceEquality")
  private void closeIfIdle(Connection open) {
    if (connection != open) {
      return;
    }
    if (!turn.tryLock()) {
      scheduleIdleCheck(open, idleTime);
      return;
    }
    try {
      long left = usedAt + idleTime - Clock.now();
      if (left > 0) {
        scheduleIdleCheck(open, left);
      } else {
        disconnect();
      }
    } finally {
      turn.unlock();
    }
  }

  private Result transact(Connection open, String sql) throws SQLException {
    try (Statement statement = open.createStatement()) {
      statement.setEscapeProcessing(false);
      Json value = Json.EMPTY;
      boolean hasRows = statement.execute(prefix + sql);
      while (hasRows || statement.getUpdateCount() != -1) {
        if (hasRows) {
          value = firstValue(statement.getResultSet());
        }
        hasRows = statement.getMoreResults();
      }
      return new Result(value, statement.getWarnings() != null);
    }
  }

  private static Json firstValue(ResultSet rows) throws SQLException {
    String text = rows.next() ? requireNonNullElse(rows.getString(1), "") : "";
    return requireNonNullElse(Json.parse(text.getBytes(UTF_8)), Json.EMPTY);
  }
}
