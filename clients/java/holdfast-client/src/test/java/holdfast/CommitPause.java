package holdfast;

import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;

/** Keeps transactions from committing until it is closed. By then they have their answers. */
final class CommitPause implements AutoCloseable {
  private final TestDatabase database;
  private final Connection blocker;

  /** Pauses each transaction that makes a change such as {@code INSERT ON audit}. */
  CommitPause(TestDatabase database, String change) throws SQLException {
    this.database = database;
    blocker = DriverManager.getConnection(database.jdbcUrl());
    try (Statement statement = blocker.createStatement()) {
      statement.execute("SELECT pg_advisory_lock(1)");
    }
    database.execute(
        """
        CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
          AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER pause AFTER %s
          DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.pause()"""
            .formatted(change));
  }

  /** Waits until a transaction is paused. */
  void awaitTransaction() {
    String paused =
        "SELECT pid FROM pg_stat_activity WHERE datname = current_database()"
            + " AND wait_event = 'advisory'";
    TestServer.until("a paused commit", () -> !database.execute(paused).isEmpty());
  }

  @Override
  public void close() throws SQLException {
    blocker.close();
  }
}
