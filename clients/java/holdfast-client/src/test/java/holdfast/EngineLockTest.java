package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.ClientFixture.Background;
import holdfast.internal.session.DefaultGrant;
import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;

class EngineLockTest extends EngineFixture {
  @Test
  void refusalNamesTheHolder() throws Exception {
    Grant held = other.acquire(name);
    try (held) {
      var busy =
          assertThrows(BusyException.class, () -> client.acquire(name, LockOptions.noWait()));
      assertEquals("other", busy.holder().orElseThrow().label());
      assertEquals(held.token(), busy.holder().orElseThrow().token());
      assertEquals(held.token(), state().holders().getFirst().token());
      assertThrows(HeldByYouException.class, () -> other.acquire(name, LockOptions.noWait()));
    }
    assertTrue(client.acquire(name, LockOptions.noWait()).tokenNumber() > held.tokenNumber());
  }

  @Test
  void namesAndKeysStayText() throws Exception {
    String odd = name + "/o'brien \\ $1 :lane ? {fn x} \"é😀\";--";
    assertEquals(odd, Token.parse(client.withLock(odd, WAIT, Grant::token)).lock());
    assertTrue(client.runOnceFor(odd, "'); \\é", _ -> {}));
    assertFalse(other.runOnceFor(odd, "'); \\é", _ -> {}));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void waitersAreServedInOrder(boolean pooled) throws Exception {
    HoldfastClient waiting =
        connect(builder(pooled ? database.pooledJdbcUrl() : database.jdbcUrl()));
    Grant previous = other.acquire(name);
    List<Background<Grant>> waiters =
        List.of(enqueue(waiting, WAIT), enqueue(client, WAIT), enqueue(waiting, WAIT));
    for (Background<Grant> waiter : waiters) {
      assertFalse(waiter.task.isDone());
      previous.close();
      assertTrue(waiter.result().tokenNumber() > previous.tokenNumber());
      previous = waiter.result();
    }
  }

  // Only the first waiter of a lock polls, and this client sends no keepalive.
  @Test
  void notificationReportsAGrantToALaterWaiter() throws Exception {
    Grant held = other.acquire(name);
    enqueue(client, WAIT);
    var second = enqueue(client, WAIT);
    database.execute(
        "UPDATE holdfast.holdfast_request SET ticket = ticket + 2 WHERE (lock, ticket) = (SELECT min(lock), min(ticket) FROM holdfast.holdfast_request WHERE state = 'waiting' AND lock = '%s')"
            .formatted(name));
    until(
        "the client to listen",
        () ->
            !database
                .execute(
                    "SELECT pid FROM pg_stat_activity, holdfast.holdfast_session AS s, holdfast.holdfast_request AS r WHERE strpos(query, 'holdfast_listen') > 0 AND strpos(query, channel) > 0 AND s.id = r.session AND pg_stat_activity.state = 'idle' AND r.lock = '%s'"
                        .formatted(name))
                .isEmpty());
    held.close();
    assertTrue(second.result().isHeld());
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void threadsOfTwoClientsNeverOverlap(boolean pooled) throws Exception {
    // The engine's functions need READ COMMITTED, whatever the role's default.
    String strict = "&options=-c%20default_transaction_isolation=serializable";
    HoldfastClient second =
        connect(builder(pooled ? database.pooledJdbcUrl() : database.jdbcUrl() + strict));
    AtomicInteger inside = new AtomicInteger();
    List<Background<Boolean>> threads = new ArrayList<>();
    for (HoldfastClient each : List.of(client, client, client, second, second, second)) {
      threads.add(
          new Background<>(
              () -> {
                for (int i = 0; i < 10; i++) {
                  each.runWithLock(
                      name,
                      WAIT,
                      _ -> {
                        assertEquals(1, inside.incrementAndGet());
                        Thread.sleep(1);
                        inside.decrementAndGet();
                      });
                }
                return true;
              }));
    }
    for (Background<Boolean> thread : threads) {
      assertTrue(thread.result());
    }
  }

  @Test
  void waitThatEndsLeavesNothingQueued() throws Exception {
    try (Grant held = other.acquire(name)) {
      var interrupted = enqueue(client, WAIT);
      assertThrows(
          BusyException.class,
          () -> client.acquire(name, LockOptions.waitAtMost(Duration.ofMillis(200))));
      interrupted.thread.interrupt();
      assertInstanceOf(InterruptedException.class, interrupted.failure());
      until("the queue to be empty", () -> state().waiters() == 0);
    }
    assertEquals(List.of(), state().holders());
  }

  @Test
  void deadHoldersLockPassesToAWaiter() throws Exception {
    Grant dead = other.acquire(name);
    var waiter = enqueue(client, WAIT);
    database.execute(
        "UPDATE holdfast.holdfast_session SET heard = heard - interval '2 h' WHERE id IN (SELECT session FROM holdfast.holdfast_request WHERE state = 'held' AND lock = '%s')"
            .formatted(name));
    assertTrue(waiter.result().tokenNumber() > dead.tokenNumber());
  }

  @Test
  void permitsHaveSlotsAndOneLimit() throws Exception {
    Grant first = client.acquire(name, WAIT.limit(2));
    Grant second = client.acquire(name, WAIT.limit(2));
    assertEquals(1, Token.parse(second.token()).slot());
    assertThrows(LimitException.class, () -> other.acquire(name, LockOptions.noWait().limit(3)));
    assertThrows(
        LimitException.class, () -> other.acquire(name, LockOptions.waitForever().limit(3)));
    assertThrows(LimitException.class, () -> other.acquire(name, WAIT));
    var third = enqueue(other, WAIT.limit(2));
    first.close();
    assertEquals(0, Token.parse(third.result().token()).slot());
    assertEquals(2, state().holders().size());
  }

  @Test
  void finiteWaitQueuesBehindAnotherLimit() throws Exception {
    Grant held = client.acquire(name, WAIT.limit(2));
    LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(200)).limit(3);
    var busy = assertThrows(BusyException.class, () -> other.acquire(name, brief));
    assertTrue(busy.getMessage().contains("in use with limit 2"), busy::toString);
    until("the queue to be empty", () -> state().waiters() == 0);
    var waiter = enqueue(other, WAIT.limit(3));
    assertFalse(waiter.task.isDone());
    held.close();
    assertTrue(waiter.result().isHeld());
  }

  // Readers share a token, and behind a pooler only the first waiter polls.
  @Test
  void oneReleaseAdmitsAllReaders() throws Exception {
    HoldfastClient pooled = connect(builder(database.pooledJdbcUrl()));
    Grant writer = other.acquire(name);
    var first = enqueue(pooled, WAIT.shared());
    var second = enqueue(pooled, WAIT.shared());
    writer.close();
    assertEquals(first.result().token(), second.result().token());
    first.result().close();
    assertTrue(state().holders().getFirst().shared());
    assertEquals(Optional.empty(), other.tryAcquire(name));
    second.result().close();
    assertTrue(other.tryAcquire(name).isPresent());
  }

  @Test
  void revocationEndsOnlyItsOwnMemberOfASet() throws Exception {
    LockSet set = attentiveClient(database.jdbcUrl()).acquireAll(List.of(name, name + "/2"), WAIT);
    database.cli("lock", "revoke", name, "--token", set.get(name).token());
    assertTrue(state().holders().getFirst().revoked());
    assertTrue(set.get(name).awaitLoss(TestServer.PATIENCE));
    assertEquals(
        LossReason.REVOKED, assertThrows(LockLostException.class, set.get(name)::check).reason());
    assertTrue(set.get(name + "/2").isHeld());
  }

  @Test
  void maximumHoldEndsTheGrant() throws Exception {
    Grant grant =
        attentiveClient(database.jdbcUrl()).acquire(name, WAIT.maxHold(Duration.ofSeconds(1)));
    assertTrue(grant.awaitLoss(TestServer.PATIENCE));
    assertEquals(LossReason.MAX_HOLD, assertThrows(LockLostException.class, grant::check).reason());
  }

  // The release came before the next keepalive, and its error blamed an operator.
  @ParameterizedTest
  @CsvSource({"NULL, MAX_HOLD", "current_user, REVOKED"})
  void releaseOfARunNamesTheCauseOfItsLoss(String operator, LossReason reason) {
    String revoke =
        "UPDATE holdfast.holdfast_request SET revoke_at = now(), revoked_by = %s WHERE lock = '%s'"
            .formatted(operator, name);
    LockOptions limited = WAIT.maxHold(HOUR);
    var error =
        assertThrows(
            LockLostException.class,
            () -> client.runOnceFor(name, "monday", limited, _ -> database.execute(revoke)));
    assertEquals(reason, error.reason());
  }

  @Test
  void releaseFindsARevocationAndItsSuccessor() throws Exception {
    var grant = (DefaultGrant) client.acquire(name);
    assertEquals(Optional.of(false), grant.history().hasSuccessor());
    database.cli("lock", "revoke", name, "--now", "--token", grant.token());
    try (Grant successor = other.acquire(name, WAIT)) {
      assertEquals(Optional.of(true), grant.history().hasSuccessor());
    }
    // A short hold leaves no trace, unless a job has held the lock.
    assertNotEquals(Optional.of(false), grant.history().hasSuccessor());
    assertTrue(grant.history().hasEnded());
    assertEquals(LossReason.REVOKED, assertThrows(LockLostException.class, grant::close).reason());
  }

  @Test
  void candidateLeadsWhenThePrimaryResigns() throws Exception {
    Grant primary = other.acquire(name);
    var term =
        new Background<>(
            () -> {
              List<Long> tokens = new ArrayList<>();
              client.campaign(
                  name, LockOptions.defaults(), grant -> tokens.add(grant.tokenNumber()));
              return tokens;
            });
    until("the candidate to wait", () -> state().waiters() == 1);
    String kinds = "SELECT kind FROM holdfast.holdfast_waiters WHERE lock = '" + name + "'";
    assertEquals(List.of("candidate"), database.execute(kinds));
    primary.close();
    assertEquals(1, term.result().size());
    assertTrue(term.result().getFirst() > primary.tokenNumber());
  }

  @Test
  void gateRefusesAnEarlierHolder() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      own.execute(PostgresGate.installSql());
      var source = new PGSimpleDataSource();
      source.setUrl(own.jdbcUrl());
      var gate = new PostgresGate(source);
      HoldfastClient fenced = connect(builder(own.jdbcUrl()));
      Grant stale = fenced.acquire(name, WAIT.arm(gate));
      own.cli("lock", "revoke", name, "--now", "--token", stale.token());
      connect(builder(own.jdbcUrl()))
          .runWithLock(name, WAIT.arm(gate), grant -> gate.transaction(grant, _ -> {}));
      assertEquals(
          "stale",
          assertThrows(RefusedException.class, () -> gate.transaction(stale, _ -> {})).kind());
    }
  }

  @Test
  void keyIsFreeAfterItsGateHasFailed() throws Exception {
    Gate broken =
        _ -> {
          throw new IllegalStateException("no database");
        };
    assertThrows(
        IllegalStateException.class,
        () -> client.runOnceFor(name, "monday", WAIT.arm(broken), _ -> {}));
    assertTrue(other.runOnceFor(name, "monday", WAIT, _ -> {}));
  }

  // The refused confirmation was taken for an operator's revocation.
  @Test
  void jobWhoseSessionEndsWhileItArmsIsToldSo() {
    LockOptions options = LockOptions.noWait().arm(_ -> endHoldersSession());
    var error =
        assertThrows(
            LockLostException.class, () -> client.runOnceFor(name, "monday", options, _ -> fail()));
    assertEquals(LossReason.SESSION_ENDED, error.reason());
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void jobAsksAgainIfItsSessionEndsWhileItArms(boolean hasWait) throws Exception {
    List<Long> armed = new ArrayList<>();
    Gate gate =
        grant -> {
          armed.add(grant.tokenNumber());
          if (armed.size() == 1) {
            endHoldersSession();
          }
        };
    LockOptions options = (hasWait ? WAIT : LockOptions.defaults()).arm(gate);
    List<Long> runs = new ArrayList<>();
    assertTrue(client.runOnceFor(name, "monday", options, grant -> runs.add(grant.tokenNumber())));
    assertEquals(2, armed.size());
    assertEquals(List.of(armed.getLast()), runs);
  }

  @Test
  void jobThatIsRevokedWhileItArmsDoesNotAskAgain() {
    LockOptions options =
        WAIT.arm(grant -> database.cli("lock", "revoke", name, "--now", "--token", grant.token()));
    var error =
        assertThrows(
            LockLostException.class, () -> client.runOnceFor(name, "monday", options, _ -> fail()));
    assertEquals(LossReason.REVOKED, error.reason());
  }

  private void endHoldersSession() {
    database.execute(
        "SELECT holdfast.holdfast_end(session) FROM holdfast.holdfast_request WHERE state = 'held' AND lock = '%s'"
            .formatted(name));
  }

  @Test
  void runOfAnotherSchemaDoesNotPassForThisOnes() throws Exception {
    assertTrue(client.runOnceFor(name, "monday", _ -> {}));
    HoldfastClient staging = connect(builder(database.jdbcUrl() + "&currentSchema=staging"));
    var error =
        assertThrows(InvalidException.class, () -> staging.runOnceFor(name, "monday", _ -> {}));
    assertTrue(error.getMessage().contains("has not run in schema \"staging\""), error::toString);
    assertFalse(other.runOnceFor(name, "monday", _ -> {}));
  }

  @Test
  void whatTheEngineLacksIsRefusedByName() throws Exception {
    Map.of(
            "value needs", WAIT.value("x"),
            "oncePer needs", WAIT.oncePer(HOUR),
            "lockDelay needs", WAIT.lockDelay(HOUR),
            "limit 1001 is too high", WAIT.limit(1001))
        .forEach(
            (text, options) -> {
              var error = assertThrows(InvalidException.class, () -> client.acquire(name, options));
              assertTrue(error.getMessage().startsWith(text), error::toString);
            });
    Grant grant = client.acquire(name, WAIT.limit(1000));
    assertTrue(
        assertThrows(InvalidException.class, () -> grant.sign("api"))
            .getMessage()
            .startsWith("sign needs"));
  }
}
