package holdfast;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.rpc.Json;
import holdfast.testing.TestService;
import holdfast.testsupport.TestDatabase;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the table of cases that the command and all clients share. */
class RunOnceContractTest extends ClientFixture {
  private static final Path TABLE = Path.of("../../conformance/testdata/run-once.json");
  private static final String KEY = "monday";

  private final AtomicInteger runs = new AtomicInteger();

  private record Stage(HoldfastClient caller, HoldfastClient holder, Consumer<Grant> lose) {}

  private record Result(String kind, Optional<Run> run, String message) {}

  static Stream<Named<Json>> cases() throws IOException {
    Json table = Json.parse(Files.readAllBytes(TABLE));
    return table.objects("cases").stream().map(row -> Named.of(row.text("name"), row));
  }

  @ParameterizedTest
  @MethodSource("cases")
  void onTheServer(Json row) throws Exception {
    check(row, new Stage(client, other, this::revoke));
  }

  @ParameterizedTest
  @MethodSource("cases")
  void inMemory(Json row) throws Exception {
    TestService service = new TestService();
    try (HoldfastClient caller = service.client();
        HoldfastClient holder = service.client("other")) {
      check(row, new Stage(caller, holder, service::lose));
    }
  }

  @ParameterizedTest
  @MethodSource("cases")
  void onTheEngine(Json row) throws Exception {
    TestDatabase database = TestDatabase.shared();
    HoldfastClient caller = connect(builder().engine(database.jdbcUrl()));
    HoldfastClient holder = connect(builder().engine(database.jdbcUrl()).label("other"));
    Consumer<Grant> lose =
        grant -> database.cli("lock", "revoke", name, "--now", "--token", grant.token());
    check(row, new Stage(caller, holder, lose));
  }

  private void check(Json row, Stage stage) throws Exception {
    Result result =
        switch (row.text("key")) {
          case "free" -> call(row, stage);
          case "own" ->
              stage.caller().withLock(name, DEFAULTS.onceFor(KEY), grant -> call(row, stage));
          default -> callBesideAJob(row, stage);
        };
    assertEquals(row.text("result"), result.kind(), result.message());
    assertEquals(row.text("run"), result.run().map(Run::outcome).orElse(""));
    assertEquals(result.kind().equals("ran") ? 1 : 0, runs.get());
    if (row.flag("says")) {
      assertTrue(result.message().matches(".*wait.*skipRunning.*"), result.message());
    }
  }

  private Result callBesideAJob(Json row, Stage stage) throws Exception {
    String key = row.text("key").equals("other") ? "sunday" : KEY;
    try (RunningJob job = new RunningJob(stage.holder(), name, key)) {
      end(job, row.text("key"), stage);
      var call = new Background<>(() -> call(row, stage));
      if (row.has("then")) {
        until("the call to wait", () -> call.task.isDone() || hasWaiter(stage.holder()));
        end(job, row.text("then"), stage);
      }
      return call.result();
    }
  }

  private boolean hasWaiter(HoldfastClient observer) {
    try {
      // On the engine, a call that awaits an outcome stays out of the queue.
      return observer.inspect(name).waiters() > 0 || warned(name, "waiting for the outcome");
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private static void end(RunningJob job, String how, Stage stage) throws Exception {
    switch (how) {
      case "succeeded", "succeeds" -> job.succeed();
      case "failed", "fails" -> job.fail();
      case "lost", "is-lost" -> stage.lose().accept(job.grant);
      default -> assertTrue(job.grant.isHeld());
    }
  }

  private Result call(Json row, Stage stage) throws InterruptedException {
    try {
      boolean ran =
          stage.caller().runOnceFor(name, KEY, optionsOf(row), grant -> runs.incrementAndGet());
      return new Result(ran ? "ran" : "skipped", Optional.empty(), "");
    } catch (BusyException e) {
      return new Result(e.kind(), e.run(), e.getMessage());
    } catch (ClosedException e) {
      return new Result(e.kind(), e.run(), e.getMessage());
    }
  }

  private static LockOptions optionsOf(Json row) {
    LockOptions options =
        switch (row.text("wait")) {
          case "zero" -> LockOptions.noWait();
          case "short" -> LockOptions.waitAtMost(Duration.ofMillis(300));
          case "long" -> LockOptions.waitAtMost(HOUR);
          default -> DEFAULTS;
        };
    return switch (row.text("option")) {
      case "skip_running" -> options.skipRunning();
      case "retry_failed" -> options.retryFailed();
      default -> options;
    };
  }
}
