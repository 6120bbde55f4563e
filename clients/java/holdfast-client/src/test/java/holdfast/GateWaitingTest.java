package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A host that could not reach its gate kept the lock from all the others while it tried again. */
class GateWaitingTest extends ClientFixture {
  private static final int ARMED = 204;
  private static final int UNDRAINED = 409;
  private static final int DOWN = 502;
  private static final LockOptions PATIENT = LockOptions.waitAtMost(HOUR);

  private final Queue<String> tokens = new ConcurrentLinkedQueue<>();
  private final AtomicInteger runs = new AtomicInteger();
  private final LockedTask<RuntimeException> job = grant -> runs.incrementAndGet();
  private volatile int status = DOWN;
  private volatile List<String> credentials;
  private HttpServer balancer;
  private HttpGate gate;

  @BeforeEach
  void startBalancer() throws IOException {
    balancer = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    balancer.createContext("/", this::answer);
    balancer.start();
    gate = new HttpGate(URI.create("http://127.0.0.1:" + balancer.getAddress().getPort()));
  }

  private void answer(HttpExchange exchange) throws IOException {
    int answer = status;
    exchange.getRequestBody().readAllBytes();
    credentials = exchange.getRequestHeaders().get("Authorization");
    tokens.add(exchange.getRequestHeaders().getFirst("Fencing-Token"));
    if (answer == UNDRAINED) {
      exchange.getResponseHeaders().add("Fencing-Refused", "undrained");
    }
    exchange.sendResponseHeaders(answer, -1);
    exchange.close();
  }

  @AfterEach
  void stopBalancer() {
    balancer.stop(0);
  }

  @Test
  void aHealthyHostRunsTheKeyInsteadOfTheBrokenOne() throws Exception {
    LockOptions options = DEFAULTS.onceFor("monday").skipRunning().arm(gate);
    var broken = new Background<>(() -> client.tryWithLock(name, options, job));
    awaitAttempts(1);
    assertTrue(other.runOnceFor(name, "monday", job));
    assertFalse(broken.result());
    assertEquals(1, runs.get());
    until("the warning", () -> warned(name, "to try its gate again"));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void aLoneJobOutlastsItsGateWithANewGrantForEachAttempt(boolean periodic) throws Exception {
    LockOptions options = periodic ? PATIENT.oncePer(HOUR) : PATIENT.onceFor("monday");
    var lone = new Background<>(() -> client.tryWithLock(name, options.arm(gate), job));
    awaitAttempts(2);
    status = ARMED;
    assertTrue(lone.result());
    assertEquals(tokens.size(), tokens.stream().distinct().count());
    assertFalse(other.tryWithLock(name, options, job));
    assertEquals(1, runs.get());
  }

  /** The first attempt of a second outage ended the call. */
  @Test
  @Tag("full")
  void aLongTimeInTheQueueStartsTheGatesMinuteAgain() throws Exception {
    var patient = new Background<>(() -> client.acquire(name, DEFAULTS.arm(gate)));
    awaitAttempts(1);
    Grant rival = other.acquire(name);
    awaitWaiters(1);
    Thread.sleep(61_000);
    int attempts = tokens.size();
    rival.close();
    awaitAttempts(attempts + 1);
    status = ARMED;
    patient.result().close();
  }

  /** It kept the lock for a minute. */
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  @Tag("full")
  void aSilentGateIsLeftAfterALease(boolean wrapped) throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress())) {
      HttpGate own = new HttpGate(URI.create("http://127.0.0.1:" + silent.getLocalPort()));
      Gate wrapper = grant -> own.arm(grant);
      HoldfastClient first = connect(builder().ttl(Duration.ofSeconds(15)));
      var broken =
          new Background<>(() -> first.acquire(name, PATIENT.arm(wrapped ? wrapper : own)));
      until("the first attempt", () -> !state(name).holders().isEmpty());
      other.acquire(name, LockOptions.waitAtMost(Duration.ofSeconds(50))).close();
      assertFalse(broken.task.isDone());
    }
  }

  @Test
  void aSetReleasesAllItsLocksAndStartsAgain() throws Exception {
    List<String> names = List.of(name + "/a", name + "/b");
    var broken = new Background<>(() -> client.acquireAll(names, PATIENT.arm(gate)));
    awaitAttempts(1);
    long healthy;
    try (LockSet set = other.acquireAll(names, PATIENT)) {
      healthy = set.get(name + "/b").tokenNumber();
      status = ARMED;
    }
    try (LockSet set = broken.result()) {
      assertTrue(set.grants().stream().allMatch(grant -> grant.tokenNumber() > healthy));
    }
  }

  @Test
  void anElectionGoesToTheHealthyCandidate() throws Exception {
    var broken =
        new Background<>(
            () -> {
              client.campaign(name, DEFAULTS.arm(gate), job);
              return true;
            });
    awaitAttempts(1);
    other.campaign(
        name,
        DEFAULTS,
        grant -> {
          assertEquals(0, runs.get());
          status = ARMED;
        });
    assertTrue(broken.result());
    assertEquals(1, runs.get());
  }

  @Test
  void theLockIsKeptWhileAnOlderWriteDrains() throws Exception {
    status = UNDRAINED;
    var holder = new Background<>(() -> client.runOnceFor(name, "day", DEFAULTS.arm(gate), job));
    awaitAttempts(2);
    // The key looks as if it were running, but its work has not begun.
    LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(1100)).onceFor("day");
    assertThrows(BusyException.class, () -> other.tryWithLock(name, brief, job));
    status = ARMED;
    assertTrue(holder.result());
    assertEquals(1, tokens.stream().distinct().count());
  }

  @Test
  void aWrapperThatPassesTheErrorOnGetsAnExplicitWait() throws Exception {
    Gate wrapper = grant -> gate.arm(grant);
    assertThrows(UnavailableException.class, () -> client.acquire(name, DEFAULTS.arm(wrapper)));
    assertEquals(1, tokens.size());
    Gate limited = grant -> gate.withTimeout(Duration.ofMillis(300)).arm(grant);
    assertThrows(UnavailableException.class, () -> client.acquire(name, PATIENT.arm(limited)));

    var waiter = new Background<>(() -> client.acquire(name, PATIENT.arm(wrapper)));
    awaitAttempts(tokens.size() + 2);
    other.acquire(name).close();
    status = ARMED;
    waiter.result().close();
  }

  @Test
  void anApplicationsUndrainedGateGetsAnExplicitWait() throws Exception {
    Gate own =
        grant -> {
          tokens.add(grant.token());
          if (tokens.size() < 4) {
            throw new RefusedException("undrained", "an older write");
          }
        };
    assertThrows(RefusedException.class, () -> client.acquire(name, DEFAULTS.arm(own)));
    client.acquire(name, PATIENT.arm(own)).close();
    assertEquals(2, tokens.stream().distinct().count());
  }

  @Test
  void aWaitThatEndsBehindAnotherHolderReportsTheGate() throws Exception {
    var rival = new CompletableFuture<Background<Grant>>();
    Gate queueRival =
        grant -> {
          rival.complete(new Background<>(() -> other.acquire(name)));
          awaitWaiters(1);
        };
    LockOptions options = LockOptions.waitAtMost(Duration.ofSeconds(3)).arm(queueRival, gate);
    client.acquire(name).close(); // opens the session
    var error =
        assertThrows(UnavailableException.class, () -> client.tryWithLock(name, options, job));
    assertTrue(error.getMessage().contains("HTTP 502"), error.getMessage());
    rival.get().result().close();
  }

  @Test
  void anInterruptAndClosingEndTheAttempts() throws Exception {
    var interrupted = new Background<>(() -> client.acquire(name, PATIENT.arm(gate)));
    var closed = new Background<>(() -> other.acquire(name, PATIENT.arm(gate)));
    awaitAttempts(3);
    interrupted.thread.interrupt();
    assertInstanceOf(InterruptedException.class, interrupted.failure());
    other.close();
    assertInstanceOf(HoldfastException.class, closed.failure());
    connect(builder()).acquire(name).close();
  }

  @ParameterizedTest
  @ValueSource(ints = {401, 403})
  void missingCredentialsAreNamedAtOnce(int refusal) throws Exception {
    status = refusal;
    var error =
        assertThrows(UnavailableException.class, () -> client.acquire(name, PATIENT.arm(gate)));
    assertTrue(error.getMessage().contains(refusal + ": arming is not authorized"));
    assertEquals(1, tokens.size());

    status = ARMED;
    HttpGate authorized =
        gate.withHeader("authorization", "Bearer old")
            .withHeader("Authorization", "Bearer new")
            .withTimeout(HOUR);
    client.acquire(name, PATIENT.arm(authorized)).close();
    assertEquals(List.of("Bearer new"), credentials);
  }

  @Test
  void aWrongHeaderIsRefusedWithoutItsSecret() {
    for (String header : List.of("", "Host", "fencing-token", "Authorization: secret")) {
      assertRefusedQuietly(header, "secret");
    }
    assertRefusedQuietly("Authorization", "secret\r\nHost: other");
  }

  private void assertRefusedQuietly(String header, String value) {
    var error = assertThrows(InvalidException.class, () -> gate.withHeader(header, value));
    assertFalse(error.getMessage().contains("secret"), error.getMessage());
    assertNull(error.getCause());
  }

  private void awaitAttempts(int count) {
    until(count + " attempts", () -> tokens.size() >= count);
  }
}
