package holdfast.internal.engine;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.rpc.Engine;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class EngineBatcherTest {
  private static final long TIMEOUT = Clock.nanos(TestServer.PATIENCE);

  private final TestDatabase database = TestDatabase.shared();
  private final Workers workers = new Workers();
  private final Link link =
      new Link(
          new Login(database.jdbcUrl(), Properties::new), new Failures("db"), workers, TIMEOUT);
  private final Batcher batcher = new Batcher(workers, link);
  private final String name = TestServer.uniqueName();

  @BeforeEach
  void openSession() throws RpcException {
    var opening =
        Map.of("session", name, "ttl_ms", 3_600_000, "channel", "c", "label", "", "host", "");
    link.ask(Queries.of("open", opening), TIMEOUT);
  }

  @AfterEach
  void endSession() throws RpcException {
    link.ask(Queries.of("end", Map.of("session", name)), TIMEOUT);
    link.close();
    workers.close(TIMEOUT);
  }

  // Each call had a transaction of its own.
  @Test
  void callsThatArriveTogetherShareTransactions() throws Exception {
    var calls = IntStream.range(0, 64).mapToObj(lane -> acquire(lane, name + lane, 1)).toList();
    assertEquals(Collections.nCopies(64, "held"), results(calls));
    String transactions =
        "SELECT DISTINCT xmin::text FROM holdfast.holdfast_request WHERE session = '%s'"
            .formatted(name);
    assertEquals(2, database.execute(transactions).size());
  }

  @Test
  void aRefusedCallFailsNoOther() throws Exception {
    var calls =
        List.of(
            acquire(0, name, 2),
            acquire(1, name, -1),
            acquire(2, name, 2),
            acquire(3, "/" + name, 1));
    assertEquals(List.of("held", "refusal", "held", "held"), results(calls));
  }

  @Test
  void aBusyMutexFailsOnlyTheCallsOfItsLock() throws Exception {
    try (Connection blocker = DriverManager.getConnection(database.jdbcUrl());
        Statement statement = blocker.createStatement()) {
      statement.execute("SELECT pg_advisory_lock(holdfast.holdfast_mutex('%s'))".formatted(name));
      var calls = List.of(acquire(0, name, 2), acquire(1, name + 1, 1), acquire(2, name, 2));
      assertEquals(List.of("outage", "held", "outage"), results(calls));
    }
  }

  private Step acquire(int lane, String lock, int permits) {
    var arguments =
        Map.of(
            "action", "acquire", "session", name, "lane", lane, "n", 1, "lock", lock, "permits",
            permits);
    return new Step.Listed(lock, arguments, answer -> answer);
  }

  /** Gives the batcher all calls at once. */
  private List<String> results(List<Step> calls) throws Exception {
    List<Result> results = calls.stream().map(_ -> new Result()).toList();
    workers.runInOrder(
        () -> {
          for (int i = 0; i < calls.size(); i++) {
            batcher.add(calls.get(i), results.get(i), results.get(i)::succeeded);
          }
        });
    List<String> texts = new ArrayList<>();
    for (Result result : results) {
      texts.add(result.text.get(TIMEOUT, NANOSECONDS));
    }
    return texts;
  }

  private static final class Result implements Engine.Delivery {
    final CompletableFuture<String> text = new CompletableFuture<>();

    @Override
    public boolean isPending() {
      return !text.isDone();
    }

    @Override
    public long timeout() {
      return TIMEOUT;
    }

    @Override
    public void onSettled(Runnable action) {
      throw new AssertionError("only a waiter needs this");
    }

    @Override
    public void queued() {
      text.complete("queued");
    }

    @Override
    public void succeeded(Json response) {
      text.complete(response.text("state"));
    }

    @Override
    public void failed(RpcException error) {
      text.complete(error.isTransient() ? "outage" : "refusal");
    }
  }
}
