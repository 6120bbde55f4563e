package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HeldByYouException;
import holdfast.HoldfastClient;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.testing.TestService;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A shared lock ended before the commit, so a writer missed the rows of its readers. */
@SpringBootTest(
    classes = {
      DepositsTest.Application.class,
      DepositsTest.Teller.class,
      HoldfastAutoConfiguration.class
    },
    properties = "holdfast.in-memory=true",
    webEnvironment = SpringBootTest.WebEnvironment.NONE)
class ReadersTest {
  private static final LockOptions SHARED = LockOptions.defaults().shared();
  private static final LockOptions WRITE = LockOptions.noWait().releaseBeforeCommit();

  private final String name = TestServer.uniqueName();

  @Autowired HoldfastClient client;
  @Autowired TestService service;
  @Autowired Gate gate;
  @Autowired DepositsTest.Teller teller;
  @Autowired JdbcTemplate jdbc;

  enum Form {
    CALLBACK,
    HANDLE,
    DELAYED,
    SET,
    ARMED
  }

  interface Work {
    void run() throws Exception;
  }

  @BeforeEach
  void openAccount() {
    jdbc.update("INSERT INTO account VALUES (?, 0)", name);
  }

  @AfterEach
  void lockIsFree() throws Exception {
    assertEquals(0, holders());
  }

  @ParameterizedTest
  @EnumSource
  void writerSeesTheCommit(Form form) throws Exception {
    var writer =
        new FutureTask<>(() -> client.withLock(name, LockOptions.defaults(), _ -> balance()));
    transact(
        () -> {
          post(form);
          assertEquals(1, holders());
          Thread.ofPlatform().daemon().start(writer);
          TestServer.until(
              "the writer", () -> assertDoesNotThrow(() -> client.inspect(name)).waiters() == 1);
          post(form); // not behind that writer
          teller.transactSeparately(unchecked(this::read));
          assertEquals(1, client.inspect(name).waiters());
        });
    assertEquals(2, writer.get());
  }

  @Test
  void rollbackFreesIt() {
    Work declined =
        () -> {
          post(Form.CALLBACK);
          throw new ArithmeticException();
        };
    assertThrows(ArithmeticException.class, () -> transact(declined));
    assertEquals(0, balance());
  }

  @Test
  void itEndsBeforeTheCallbacksOfTheCommit() {
    List<Integer> seen = new ArrayList<>();
    var callback =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            unchecked(() -> seen.add(holders())).run();
          }
        };
    transact(
        () -> {
          TransactionSynchronizationManager.registerSynchronization(callback);
          read();
        });
    assertEquals(List.of(0), seen);
  }

  @Test
  void grantOutlastsItsTransaction() throws Exception {
    List<Grant> grants = new ArrayList<>();
    transact(
        () -> {
          grants.add(client.acquire(name, SHARED));
          grants.getFirst().close();
          grants.add(client.acquire(name, SHARED));
        });
    grants.getFirst().close(); // it no longer counts
    assertEquals(1, holders());
    grants.getLast().close();
  }

  @Test
  void readerThatAsksToWriteGivesUpItsShare() {
    transact(
        () -> {
          String shared = read();
          LedgerFixture.assertInvalid("take it outside", unchecked(() -> client.acquire(name)));
          assertEquals(1, holders());
          assertNotEquals(shared, client.withLock(name, WRITE, Grant::token));
          assertEquals(0, holders());
          read();
          teller.transactSeparately(unchecked(() -> client.acquire(name, WRITE).close()));
        });
  }

  @Test
  void nestedCallsBehaveAsOutsideATransaction() {
    LockOptions endless = LockOptions.defaults().releaseBeforeCommit();
    transact(
        () -> {
          client.runWithLock(
              name,
              SHARED,
              grant -> {
                assertEquals(grant.token(), read());
                assertThrows(HeldByYouException.class, () -> client.acquire(name, endless));
              });
          assertEquals(1, holders());
        });
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void lossRollsBack(boolean asksToWrite) {
    Work work =
        () -> {
          post(Form.CALLBACK);
          service.lose(name);
          if (asksToWrite) {
            client.acquire(name, WRITE).close();
          }
        };
    assertThrows(LockLostException.class, () -> transact(work));
    assertEquals(0, balance());
  }

  @Test
  void permitsOptOutsAndReadOnlyTransactionsKeepNothing() {
    transact(
        () -> {
          client.acquire(name, LockOptions.defaults().limit(2)).close();
          client.acquire(name, SHARED.releaseBeforeCommit()).close();
          assertEquals(0, holders());
        });
    teller.read(unchecked(this::transactionOfATestKeepsNothing));
  }

  @Test
  @Transactional
  void transactionOfATestKeepsNothing() throws Exception {
    read();
    assertEquals(0, holders());
  }

  private void post(Form form) throws Exception {
    switch (form) {
      case CALLBACK -> client.runWithLock(name, SHARED, _ -> deposit());
      case ARMED -> client.runWithLock(name, SHARED.arm(gate), _ -> deposit());
      case HANDLE -> {
        try (Grant grant = client.acquire(name, SHARED)) {
          deposit();
        }
      }
      case DELAYED -> {
        Grant grant = client.acquire(name, SHARED);
        deposit();
        grant.releaseAfter(Duration.ZERO);
      }
      case SET -> {
        var members = Map.of(name, SHARED, name + "/permit", LockOptions.defaults().limit(2));
        try (var locks = client.acquireAll(members, LockOptions.defaults())) {
          deposit();
        }
        assertTrue(client.inspect(name + "/permit").holders().isEmpty());
      }
    }
  }

  private String read() throws InterruptedException {
    return client.withLock(name, SHARED, Grant::token);
  }

  private void transact(Work work) {
    teller.transact(unchecked(work));
  }

  private static Runnable unchecked(Work work) {
    return () -> {
      try {
        work.run();
      } catch (RuntimeException e) {
        throw e;
      } catch (Exception e) {
        throw new AssertionError(e);
      }
    };
  }

  private int holders() throws InterruptedException {
    return client.inspect(name).holders().size();
  }

  private void deposit() {
    jdbc.update("UPDATE account SET balance = balance + 1 WHERE name = ?", name);
  }

  private int balance() {
    return jdbc.queryForObject("SELECT balance FROM account WHERE name = ?", Integer.class, name);
  }
}
