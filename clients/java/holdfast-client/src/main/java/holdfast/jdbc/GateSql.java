package holdfast.jdbc;

import holdfast.InvalidException;
import holdfast.RefusedException;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;

/**
 * The statements that the gate sends to one schema. They leave no state in the session, so they
 * work through a pooler in transaction mode.
 */
final class GateSql {
  /** The limit on the whole of arming, including waits for older commits and for standbys. */
  static final Duration ARM_TIMEOUT = Duration.ofSeconds(15);

  private static final int CALL_TIMEOUT_SECONDS = 10;
  private static final int QUERY_TIMEOUT_SECONDS = 3;

  // The process and the start time tell equal transaction IDs of different servers apart.
  private static final String TRANSACTION_KEY =
      "concat_ws(' ', pg_current_xact_id(), pg_backend_pid(), extract(epoch FROM now()))";

  private static final String CARRY =
      """
      SELECT {key},
        current_setting('holdfast.deferred', true)
            IS NOT DISTINCT FROM current_setting('holdfast.token')
          OR current_setting('transaction_read_only')::boolean
      FROM {schema}.holdfast_carry(?::text, ?::text::interval)""";

  private static final String QUEUE_CHECK =
      """
      INSERT INTO {schema}.holdfast_gate_step (lock, domain, slot, token)
      SELECT g.lock, j.its_domain, j.its_slot, coalesce(j.seen, '')
      FROM {schema}.holdfast_guard_parse(?::text) AS p
        JOIN {schema}.holdfast_gate AS g ON g.lock = p.lock,
        {schema}.holdfast_guard_judge(g.lock, ?::text, false) AS j
      RETURNING ctid::text""";

  // A cancelled wait for the standbys is reported only by a warning, which must not be hidden.
  private static final String VERIFY =
      """
      SELECT CASE WHEN {key} = ?::text THEN set_config('client_min_messages', 'warning', true)
          ELSE {schema}.holdfast_gate_astray() END,
        current_setting('synchronous_standby_names') <> ''""";

  // The row lock writes WAL, so the commit waits until the standbys have everything before it.
  private static final String AWAIT_STANDBYS =
      """
      SELECT set_config('client_min_messages', 'warning', true),
        CASE WHEN current_setting('synchronous_commit') IN ('off', 'local')
          THEN set_config('synchronous_commit', 'on', true) END
      FROM {schema}.holdfast_gate
      WHERE current_setting('synchronous_standby_names') <> ''
        AND lock = (SELECT lock FROM {schema}.holdfast_guard_parse(?::text))
      FOR KEY SHARE""";

  private static final String JUDGE =
      """
      SELECT j.seen FROM {schema}.holdfast_guard_parse(?::text) AS p,
        {schema}.holdfast_guard_judge(p.lock, ?::text, false) AS j""";

  private final String quotedSchema;

  GateSql(String schema) {
    this.quotedSchema = '"' + schema.replace("\"", "\"\"") + '"';
  }

  /** Raises the mark. The connection must be in autocommit mode, since the procedure commits. */
  void arm(Connection connection, String token) throws SQLException {
    try (PreparedStatement call =
        prepare(connection, "CALL {schema}.holdfast_arm(?::text)", token)) {
      call.setQueryTimeout(CALL_TIMEOUT_SECONDS);
      call.execute();
    }
  }

  /** Returns whether the synchronous standbys, if any, have all commits so far. Use autocommit. */
  boolean awaitStandbys(Connection connection, String token) throws SQLException {
    try (PreparedStatement query = prepare(connection, AWAIT_STANDBYS, token)) {
      query.setQueryTimeout(QUERY_TIMEOUT_SECONDS);
      query.execute();
      return query.getWarnings() == null;
    }
  }

  Carried carry(Connection connection, String token, Duration idleLimit) throws SQLException {
    try (PreparedStatement query = prepare(connection, CARRY, token, idleLimit.toMillis() + " ms");
        ResultSet row = query.executeQuery()) {
      row.next();
      return new Carried(row.getString(1), row.getBoolean(2));
    }
  }

  /** Makes the commit check a token. The oldest guards do so only after a write that they see. */
  void queueCheck(Connection connection, String token) throws SQLException {
    String delete = "DELETE FROM {schema}.holdfast_gate_step WHERE ctid = ?::text::tid";
    try (PreparedStatement insert = prepare(connection, QUEUE_CHECK, token, token);
        ResultSet row = insert.executeQuery()) {
      if (row.next()) {
        try (PreparedStatement cleanup = prepare(connection, delete, row.getString(1))) {
          cleanup.execute();
        }
      }
    }
  }

  /**
   * Fails unless the connection is still in this transaction, and can commit it.
   *
   * @return whether the server has synchronous standbys
   */
  boolean verify(Connection connection, String transactionKey) throws SQLException {
    try (PreparedStatement query = prepare(connection, VERIFY, transactionKey);
        ResultSet row = query.executeQuery()) {
      row.next();
      return row.getBoolean(2);
    }
  }

  /** Throws the error that a write with this token would get. */
  void judge(Connection connection, String token) throws SQLException {
    try (PreparedStatement query = prepare(connection, JUDGE, token, token)) {
      query.setQueryTimeout(QUERY_TIMEOUT_SECONDS);
      query.execute();
    }
  }

  /** Throws the library's own error if one of these statements was refused or is not installed. */
  void throwIfRefused(SQLException error) {
    if (SqlErrors.isNotInstalled(error)) {
      throw new InvalidException(
          "the database has no gate in schema " + quotedSchema + ": run holdfast gate sql install",
          error);
    }
    Optional<RefusedException> refusal = RefusedException.find(error);
    if (refusal.isPresent()) {
      throw refusal.get();
    }
  }

  private PreparedStatement prepare(Connection connection, String template, String... parameters)
      throws SQLException {
    String sql = template.replace("{key}", TRANSACTION_KEY).replace("{schema}", quotedSchema);
    PreparedStatement statement = connection.prepareStatement(sql);
    for (int i = 0; i < parameters.length; i++) {
      statement.setString(i + 1, parameters[i]);
    }
    return statement;
  }

  /**
   * The result of carrying a token.
   *
   * @param transactionKey identifies the transaction
   * @param checkQueued whether the commit will check the token
   */
  record Carried(String transactionKey, boolean checkQueued) {}
}
