package holdfast.shedlock;

import static holdfast.testsupport.TestServer.until;
import static java.time.Duration.ZERO;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.session.GrantHistory;
import holdfast.testsupport.SecureDatabase;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * Runs the provider on the PostgreSQL engine. Time passes by moving the sessions' renewals back.
 */
@Execution(ExecutionMode.CONCURRENT)
class EngineProviderTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final Duration DAY = Duration.ofDays(1);

  private final TestDatabase database = TestDatabase.shared();
  private final String name = TestServer.uniqueName();
  private final HoldfastClient client = connect(name, Duration.ofMinutes(30));
  private final HoldfastClient otherClient = connect("other", HOUR);
  private final HoldfastLockProvider provider = new HoldfastLockProvider(client);

  @AfterEach
  void close() {
    client.close();
    otherClient.close();
  }

  @ParameterizedTest
  @ValueSource(ints = {1, 72})
  void deadNodesLockOpensAfterTheMaximum(int hours) {
    Duration limit = Duration.ofHours(hours);
    SimpleLock lock = provider.lock(limits(limit, ZERO)).orElseThrow();
    pass(limit.minusMinutes(10));
    assertFalse(isFree());
    // After a slow login, the job's start renews the lease, and that may arrive late.
    until(
        "the lock to open",
        () -> {
          setAge(limit.plusMinutes(1).plus(limit.dividedBy(50)));
          return isFree();
        });
    lock.unlock();
  }

  // ShedLock's JDBC provider also sends one statement to lock, and one to unlock.
  @ParameterizedTest
  @ValueSource(ints = {0, 1})
  void jobCostsTwoStatements(int minimumHours) {
    long jobs = 100;
    try (SecureDatabase counted = new SecureDatabase();
        HoldfastClient own =
            HoldfastClient.builder()
                .engine(counted.jdbcUrl(), counted::properties)
                .ttl(HOUR)
                .build()) {
      LockProvider locks = new HoldfastLockProvider(own);
      locks.lock(limits(DAY, ZERO)).orElseThrow().unlock();
      long before = counted.calls("");
      long start = System.nanoTime();
      for (int i = 0; i < jobs; i++) {
        Duration minimum = Duration.ofHours(minimumHours);
        var limits = new LockConfiguration(Instant.now(), name + i, DAY, minimum);
        locks.lock(limits).orElseThrow().unlock();
      }
      // A job renews the lease every half second, and the next job may do so again before the
      // answer. The first renewal also needs a login.
      long renewals = 6 + Duration.ofNanos(System.nanoTime() - start).toMillis() / 500;
      long statements = counted.calls("") - before;
      // A renewal can list a grant that has just been released, which the client then drops again.
      long repeatedDrops = Math.min(counted.calls("holdfast_keepalive(c.session"), 2 * renewals);
      assertTrue(
          statements >= 2 * jobs && statements <= 2 * jobs + 2 * renewals + repeatedDrops,
          statements + " statements");
    }
  }

  @Test
  void earlyTakeoverNeedsOnlyTheTtlButRespectsTheMinimum() {
    SimpleLock lock = provider.withEarlyTakeover(_ -> true).lock(limits(DAY, HOUR)).orElseThrow();
    pass(Duration.ofMinutes(31));
    assertFalse(isFree());
    pass(Duration.ofMinutes(30));
    untilFree();
    lock.unlock();
  }

  @Test
  void minimumOutlivesTheProcessAndIsShownAsSuch() {
    provider.lock(limits(DAY, HOUR)).orElseThrow().unlock();
    client.close();
    String shown = database.cli("lock", "get", name);
    assertTrue(shown.contains("lockAtLeastFor of " + name), shown);
    pass(Duration.ofMinutes(55));
    assertFalse(isFree());
    pass(Duration.ofMinutes(5));
    untilFree();
  }

  @Test
  void jobThatOutlastsItsMinimumFreesTheLockAtOnce() {
    SimpleLock lock = provider.lock(limits(DAY, HOUR)).orElseThrow();
    pass(HOUR);
    assertFalse(isFree());
    lock.unlock();
    assertTrue(isFree());
  }

  // Spring lets a job that has lost its lease go on, but ends its connections if it has a
  // successor.
  @Test
  void minimumIsNoSuccessorOfItsJob() {
    SimpleLock lock = provider.withEarlyTakeover(_ -> true).lock(limits(DAY, HOUR)).orElseThrow();
    GrantHistory history = ((DefaultGrant) Grant.current(name)).history();
    pass(Duration.ofMinutes(31));
    assertFalse(isFree());
    assertEquals(Optional.of(false), history.hasSuccessor());
    pass(Duration.ofMinutes(30));
    until("the next job", () -> runsElsewhere(limits(DAY, HOUR)));
    assertEquals(Optional.of(true), history.hasSuccessor());
    lock.unlock();
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void jobFindsASuccessorThatLeavesNoHistory(boolean successorIsJob) throws InterruptedException {
    SimpleLock lock = provider.withEarlyTakeover(_ -> true).lock(limits(DAY, ZERO)).orElseThrow();
    GrantHistory history = ((DefaultGrant) Grant.current(name)).history();
    assertEquals(Optional.of(false), history.hasSuccessor());
    pass(Duration.ofMinutes(31));
    assertEquals(Optional.of(false), history.hasSuccessor());
    if (successorIsJob) {
      untilFree();
    } else {
      otherClient.acquire(name).close();
    }
    assertEquals(Optional.of(true), history.hasSuccessor());
    lock.unlock();
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1})
  void jobAndMinimumAskAsSuch(int minimumHours) {
    SimpleLock lock = provider.lock(limits(DAY, Duration.ofHours(minimumHours))).orElseThrow();
    assertEquals(List.of("job"), column("kind", "holdfast_holders"));
    lock.unlock();
    assertEquals(Collections.nCopies(minimumHours, "minimum"), column("kind", "holdfast_holders"));
  }

  @Test
  void hungJobIsOverdueUntilItEndsAndThenHasALastRun() {
    LockProvider jobs = provider.withKeepAlive(() -> Optional.of(true));
    SimpleLock lock = jobs.lock(limits(DAY, ZERO)).orElseThrow();
    lock = lock.extend(Duration.ofMillis(1), ZERO).orElseThrow();
    until("the mark", () -> !column("kind", "holdfast_holders", "overdue IS NOT NULL").isEmpty());
    assertTrue(database.cli("lock", "get", name).contains("outlasted its lockAtMostFor"));
    lock.unlock();
    assertEquals("", database.cli("lock", "check", "--prefix", name).strip());
    assertEquals(List.of(name), column("label", "holdfast_last_holds"));
    String shown = database.cli("lock", "get", name);
    assertTrue(shown.matches("(?s).*last run:? +\"" + name + "\" on .*"), shown);
  }

  @Test
  void expiredMinimumIsNoLossAndNoSuccessor() {
    SimpleLock lock = provider.lock(limits(DAY, HOUR)).orElseThrow();
    GrantHistory history = ((DefaultGrant) Grant.current(name)).history();
    lock.unlock();
    database.execute(
        "UPDATE holdfast.holdfast_session SET heard = heard - interval '61 min' WHERE label = 'lockAtLeastFor of %s'"
            .formatted(name));
    assertEquals(Optional.of(false), history.hasSuccessor());
    assertEquals(List.of(), column("label", "holdfast_history", "is_loss"));
    // This records the expiry, as the next acquire would.
    database.execute("SELECT holdfast.holdfast_settle('" + name + "')");
    assertEquals(Optional.of(false), history.hasSuccessor());
    assertEquals(List.of(), column("label", "holdfast_history", "is_loss"));
  }

  @Test
  void expiredMinimumIsNotLogged() {
    try (TestDatabase own = TestDatabase.create();
        HoldfastClient node = HoldfastClient.builder().engine(own.jdbcUrl()).ttl(HOUR).build()) {
      LockProvider locks = new HoldfastLockProvider(node);
      locks.lock(limits(DAY, HOUR)).orElseThrow().unlock();
      own.execute(
          """
          CREATE OR REPLACE FUNCTION holdfast.holdfast_log(VARIADIC records json[]) RETURNS void
            LANGUAGE sql AS 'INSERT INTO public.audit SELECT unnest(records)::text';
          UPDATE holdfast.holdfast_session SET heard = heard - interval '61 min'
            WHERE label LIKE 'lockAtLeastFor%'""");
      locks.lock(limits(DAY, ZERO)).orElseThrow().unlock();
      assertEquals(List.of(), own.takeAudit());
    }
  }

  private List<String> column(String column, String view) {
    return column(column, view, "true");
  }

  private List<String> column(String column, String view, String condition) {
    return database.execute(
        "SELECT %s FROM holdfast.%s WHERE lock = '%s' AND %s"
            .formatted(column, view, name, condition));
  }

  // ShedLock has a table in each schema, and runs both jobs. Here one was skipped in silence.
  @ParameterizedTest
  @ValueSource(ints = {0, 1})
  void jobDoesNotYieldToAnotherSchemaInSilence(int minimumHours) throws InterruptedException {
    LockConfiguration job = limits(DAY, Duration.ofHours(minimumHours));
    String address = database.jdbcUrl() + "&currentSchema=acme";
    try (HoldfastClient acme = HoldfastClient.builder().engine(address).ttl(HOUR).build()) {
      LockProvider acmes = new HoldfastLockProvider(acme);
      Grant plain = client.acquire(name);
      assertEquals(Optional.empty(), acmes.lock(job));
      plain.close();

      SimpleLock lock = provider.lock(job).orElseThrow();
      String message = assertThrows(InvalidException.class, () -> acmes.lock(job)).getMessage();
      assertTrue(message.matches(".*\"acme\".*\"public\".*lock names.*same schema"), message);
      assertFalse(isFree());
      lock.unlock();
      if (minimumHours == 0) {
        acmes.lock(job).orElseThrow().unlock();
      } else {
        assertThrows(InvalidException.class, () -> acmes.lock(job));
        assertFalse(isFree());
      }
    }
  }

  @Test
  void skippedRunBeginsNoMinimum() {
    SimpleLock lock = new HoldfastLockProvider(otherClient).lock(limits(DAY, ZERO)).orElseThrow();
    assertEquals(Optional.empty(), provider.lock(limits(DAY, HOUR)));
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void jobThatDoesNotStartUsesUpNoMinimum() {
    Gate broken =
        _ -> {
          throw new IllegalStateException("no database");
        };
    var arming = new HoldfastLockProvider(client, _ -> List.of(broken));
    assertThrows(IllegalStateException.class, () -> arming.lock(limits(DAY, HOUR)));
    assertTrue(isFree());
    LockProvider both = provider.withPreviousProvider(_ -> Optional.empty());
    assertEquals(Optional.empty(), both.lock(limits(DAY, HOUR)));
    assertTrue(isFree());
  }

  @Test
  void extensionShortensTheMinimum() {
    provider.lock(limits(DAY, HOUR)).orElseThrow().extend(DAY, ZERO).orElseThrow().unlock();
    assertTrue(isFree());
  }

  // A renewal would restart the term, for which a dead node blocks the lock.
  @Test
  void jobIsNotRenewedWithinItsTermButHearsOfARevocation() throws InterruptedException {
    try (HoldfastClient attentive = connect(name, Duration.ofSeconds(18))) {
      SimpleLock lock = new HoldfastLockProvider(attentive).lock(limits(HOUR, ZERO)).orElseThrow();
      Grant grant = Grant.current(name);
      // After a slow login, the job's start renews the lease once.
      if (!staysUnrenewed(grant)) {
        assertTrue(staysUnrenewed(grant));
      }
      database.cli("lock", "revoke", name, "--token", grant.token());
      assertTrue(grant.awaitLoss(TestServer.PATIENCE));
      lock.unlock();
    }
  }

  @Test
  void extensionRenewsTheLease() {
    SimpleLock lock = provider.lock(limits(HOUR, ZERO)).orElseThrow();
    List<String> opened = renewals();
    SimpleLock extended = lock.extend(DAY, ZERO).orElseThrow();
    until("the renewal", () -> !renewals().equals(opened));
    extended.unlock();
    assertTrue(isFree());
  }

  private boolean staysUnrenewed(Grant grant) throws InterruptedException {
    List<String> before = renewals();
    assertFalse(grant.awaitLoss(Duration.ofSeconds(7)));
    return before.equals(renewals());
  }

  private void setAge(Duration age) {
    database.execute(
        "UPDATE holdfast.holdfast_session SET heard = now() - interval '%d s' WHERE label = '%s'"
            .formatted(age.toSeconds(), name));
  }

  private List<String> renewals() {
    return database.execute(
        "SELECT heard FROM holdfast.holdfast_session WHERE label = '" + name + "'");
  }

  private void pass(Duration time) {
    database.execute(
        "UPDATE holdfast.holdfast_session SET heard = heard - interval '%d s' WHERE label LIKE '%%%s'"
            .formatted(time.toSeconds(), name));
  }

  /** One try can fail, if another test's client is just deleting the expired session. */
  private void untilFree() {
    until("the lock to open", this::isFree);
  }

  private boolean isFree() {
    return runsElsewhere(limits(HOUR, ZERO));
  }

  private boolean runsElsewhere(LockConfiguration job) {
    Optional<SimpleLock> lock = new HoldfastLockProvider(otherClient).lock(job);
    lock.ifPresent(SimpleLock::unlock);
    return lock.isPresent();
  }

  private LockConfiguration limits(Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), name, atMost, atLeast);
  }

  private HoldfastClient connect(String label, Duration ttl) {
    return HoldfastClient.builder().engine(database.jdbcUrl()).label(label).ttl(ttl).build();
  }
}
