package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.postgresql.ds.PGSimpleDataSource;

/** Tests that disturb a whole JVM. Each runs one of the {@link Programs}. */
class ProcessTest extends ClientFixture {
  private Map<String, String> variables = Map.of();
  private Process process;
  private BufferedReader output;

  @AfterEach
  void stopProgram() {
    process.destroyForcibly();
  }

  @Test
  @Tag("full")
  void aRealCollectionOutlastsTheLeaseAndOnlyTheGateStopsTheLateWrite() throws Exception {
    try (TestDatabase database = TestDatabase.guardedBy(name)) {
      PGSimpleDataSource source = new PGSimpleDataSource();
      source.setUrl(database.jdbcUrl());
      start(List.of("-Xmx3g", "-Xms3g", "-Xmn2500m"), "collect", database.jdbcUrl());
      assertEquals("lost", output.readLine());
      try (Grant next = other.acquire(name, DEFAULTS.arm(new PostgresGate(source)))) {
        process.getOutputStream().close();
        assertEquals("without the gate: written", output.readLine());
        assertEquals("with the gate: ZHF15", output.readLine());
      }
      assertEquals(List.of("late"), database.takeAudit());
    }
  }

  // The JDK's logging has no handlers by then.
  @Test
  void aShutdownHookKeepsAGrantAndNamesIt() throws Exception {
    start(List.of(), "hook");
    String warning = output.readLine();
    assertTrue(warning.contains("keeps these locks") && warning.contains(name), warning);
    assertEquals(0, process.waitFor());
    assertTrue(other.tryAcquire(name).isEmpty());
  }

  @Test
  void renewalSurvivesAFullHeap() throws Exception {
    start(List.of("-Xmx24m"), "exhaust");
    assertEquals("held: true", output.readLine());
  }

  // Each of these steps allocates, and an error used to skip it for good.
  @ParameterizedTest
  @EnumSource(names = {"PASSES", "REFUSES"})
  @Tag("full")
  void cleanUpThatMeetsAFullHeapIsMadeUpFor(TestProxy.Upgrade upgrade) throws Exception {
    try (TestProxy proxy = new TestProxy(server.address(), upgrade);
        Grant held = other.acquire(name)) {
      start(List.of("-Xmx16m"), "clean-up", proxy.address());
      assertEquals("held: true", output.readLine());
      assertEquals("listener: true", output.readLine());
      assertEquals("current: []", output.readLine());
      awaitFree(name + "/block");
      awaitFree(name + "/expiring");
      awaitWaiters(0);
    }
  }

  @Test
  void renewalGoesOnWhileTheSharedPoolsAreBusy() throws Exception {
    start(
        List.of(
            "-Djdk.virtualThreadScheduler.parallelism=1",
            "-Djava.util.concurrent.ForkJoinPool.common.parallelism=2"),
        "hog");
    assertEquals("held: true", output.readLine());
  }

  @Test
  void closingLeavesNoThread() throws Exception {
    start(List.of(), "close");
    assertEquals("threads: []", output.readLine());
    awaitFree(name);
  }

  @Test
  void aProcessExitsByItselfAndLeavesItsLocksToExpire() throws Exception {
    start(List.of(), "exit");
    assertTrue(process.waitFor(TestServer.PATIENCE.toSeconds(), SECONDS));
    assertEquals(0, process.exitValue());
    assertEquals(1, state(name).holders().size());
  }

  @Test
  void aJobFailsInsideACommandThatRunsTheSameKey() throws Exception {
    variables = Map.of("HOLDFAST_LOCK", name, "HOLDFAST_ONCE_FOR", "monday");
    start(List.of(), "job");
    String result = output.readLine();
    assertTrue(result.contains("not reentrant"), result);
  }

  private void start(List<String> flags, String program, String... arguments) throws IOException {
    List<String> command = new ArrayList<>();
    command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
    command.addAll(List.of("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
    command.addAll(flags);
    command.addAll(List.of("-cp", System.getProperty("java.class.path")));
    command.addAll(List.of(Programs.class.getName(), program, server.address(), name));
    command.addAll(List.of(arguments));
    ProcessBuilder builder = new ProcessBuilder(command);
    builder.environment().putAll(variables);
    process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    output = process.inputReader(UTF_8);
    // Reading its output has no timeout, so a program that hangs would hang the test.
    CompletableFuture.delayedExecutor(4, TimeUnit.MINUTES).execute(process::destroyForcibly);
  }
}
