package holdfast.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.LockSet;
import holdfast.OutcomeUnknownException;
import holdfast.RefusedException;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.sql.BatchUpdateException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;

/** The cases of clients/ormtest add to these, with PgBouncer, standbys and older guards. */
class TransactionTest extends GateFixture {
  @Test
  void moreWaitersThanConnectionsLoseNoUpdate() throws Exception {
    Callable<String> append =
        () -> {
          try (Grant grant = acquire()) {
            return gate.transactionResult(grant, TransactionTest::appendToNote);
          }
        };
    ExecutorService threads = Executors.newFixedThreadPool(10);
    try {
      for (Future<String> done : threads.invokeAll(Collections.nCopies(100, append))) {
        done.get();
      }
    } finally {
      threads.shutdown();
    }
    assertEquals("x".repeat(100), database.note());
  }

  private static String appendToNote(Connection connection) throws SQLException {
    try (Statement query = connection.createStatement();
        ResultSet row = query.executeQuery("SELECT note FROM invoice")) {
      row.next();
      String note = row.getString(1) + "x";
      execute(connection, "UPDATE invoice SET note = '" + note + "'");
      return note;
    }
  }

  // The driver's commit would return normally here.
  @Test
  void caughtRefusalOfABatchFailsTheBlock() throws Exception {
    Grant grant = acquire();
    SqlTask<RuntimeException> work =
        c -> {
          audit(c, "late");
          database.supersede(lock, grant.token());
          try (Statement batch = c.createStatement()) {
            batch.addBatch(GUARDED_WRITE);
            var error = assertThrows(BatchUpdateException.class, batch::executeBatch);
            assertEquals("stale", RefusedException.find(error).orElseThrow().kind());
          }
        };
    assertRefused("stale", () -> gate.transaction(grant, work));
    assertEquals(List.of(), database.takeAudit());
  }

  @Test
  void refusalThatALibraryHasWrappedIsTyped() throws Exception {
    Grant grant = acquire();
    database.supersede(lock, grant.token());
    SqlTask<RuntimeException> work =
        c -> {
          throw new IllegalStateException(
              assertThrows(SQLException.class, () -> execute(c, GUARDED_WRITE)));
        };
    assertRefused("stale", () -> gate.transaction(grant, work));
  }

  @Test
  void checkedExceptionOfTheWorkRollsBackAndPassesUnchanged() throws Exception {
    IOException own = new IOException("own");
    SqlTask<IOException> work =
        c -> {
          audit(c, "failed");
          throw own;
        };
    try (Grant grant = acquire()) {
      assertSame(own, assertThrows(IOException.class, () -> gate.transaction(grant, work)));
    }
    assertEquals(List.of(), database.takeAudit());
  }

  @Test
  void blockCannotEndItsTransaction() throws Exception {
    List<SqlTask<RuntimeException>> endings =
        List.of(Connection::commit, Connection::rollback, c -> c.setAutoCommit(true));
    try (Grant grant = acquire()) {
      for (SqlTask<RuntimeException> ending : endings) {
        SqlTask<RuntimeException> work =
            c -> {
              audit(c, "early");
              ending.run(c);
            };
        assertThrows(InvalidException.class, () -> gate.transaction(grant, work));
      }
      gate.transaction(
          grant,
          c -> {
            audit(c, "closed");
            c.close();
          });
    }
    assertEquals(List.of("closed"), database.takeAudit());
  }

  @Test
  void lockThatEndsInsideTheBlockPreventsTheCommit() throws Exception {
    Grant grant = acquire();
    SqlTask<RuntimeException> work =
        c -> {
          audit(c, "late");
          grant.release();
        };
    assertThrows(LockLostException.class, () -> gate.transaction(grant, work));
    assertEquals(List.of(), database.takeAudit());
  }

  @Test
  void defaultIdleLimitEndsTheTransactionAndIsNamed() throws Exception {
    assertEquals(Duration.ofMillis(1500), new PostgresGate(pool).idleLimit());
    try (Grant grant = acquire()) {
      var refusal =
          assertRefused(
              "aborted",
              () -> new PostgresGate(pool).transaction(grant, c -> database.awaitNoTransaction()));
      assertMentions("idle for 1500 ms", refusal);
      gate.transaction(grant, c -> execute(c, GUARDED_WRITE));
    }
    assertEquals("x", database.note());
  }

  @Test
  void connectionThatIsLostInTheCommitGivesAnUnknownOutcome() throws Exception {
    try (Grant grant = acquire()) {
      assertThrows(
          OutcomeUnknownException.class,
          () -> gate.transaction(grant, c -> execute(c, TestDatabase.DISCONNECT_AT_COMMIT)));
      gate.transaction(grant, c -> execute(c, GUARDED_WRITE));
    }
  }

  @Test
  void carryRefusesAutocommit() throws Exception {
    try (Grant grant = acquire();
        Connection connection = pool.getConnection()) {
      var error = assertThrows(InvalidException.class, () -> gate.carry(connection, grant));
      assertMentions("autocommit", error);
    }
  }

  @Test
  void setCommitsOnlyIfEveryMemberIsCurrent() throws Exception {
    String second = TestServer.uniqueName();
    database.install("--table", "audit", "--lock", second);
    LockSet locks = client.acquireAll(List.of(lock, second), LockOptions.waitForever().arm(gate));
    SqlTask<RuntimeException> writeInvoice =
        c -> {
          gate.carry(c, locks.get(lock));
          execute(c, GUARDED_WRITE);
        };
    gate.transaction(locks, writeInvoice);

    database.supersede(second, locks.get(second).token());

    assertRefused("stale", () -> gate.transaction(locks, writeInvoice));
    assertEquals("x", database.note());
  }
}
