package holdfast;

import static holdfast.testsupport.TestServer.until;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestServer;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;

/** Runs the Python client beside this one, on one database. */
class EnginePythonTest extends EngineFixture {
  private static final String PROGRAM =
      """
      import sys
      import holdfast

      engine, name = sys.argv[1:]
      with holdfast.Client(engine=engine, label="python", ttl=3600) as client:
          with client.lock(name, wait=600) as grant:
              print(grant.token, flush=True)
              sys.stdin.read(1)
          for key in ("java's", "python's"):
              client.run_once_for(name, key, lambda _: print("ran", key, flush=True), wait=600)
      """;

  @Test
  void javaAndPythonExcludeEachOtherAndRunEachKeyOnce() throws Exception {
    assertTrue(client.runOnceFor(name, "java's", WAIT, _ -> {}));
    Grant first = client.acquire(name, WAIT);
    Process python = startPython();
    try (BufferedReader output = python.inputReader(UTF_8)) {
      until("Python to wait", () -> !python.isAlive() || state().waiters() == 1);
      assertFalse(output.ready());
      first.close();
      String token = output.readLine();
      assertTrue(Token.parse(token).number() > first.tokenNumber());

      var busy =
          assertThrows(BusyException.class, () -> client.acquire(name, LockOptions.noWait()));
      assertEquals("python", busy.holder().orElseThrow().label());
      assertEquals(token, busy.holder().orElseThrow().token());
      var waiter = enqueue(client, WAIT);
      assertFalse(waiter.task.isDone());
      python.getOutputStream().close();
      waiter.result().close();

      assertEquals("ran python's\n", output.readAllAsString());
      assertEquals(0, python.waitFor());
      assertFalse(client.runOnceFor(name, "python's", WAIT, _ -> {}));
    } finally {
      python.destroyForcibly();
    }
  }

  private Process startPython() throws IOException {
    var builder =
        new ProcessBuilder(TestServer.resource("PYTHON"), "-c", PROGRAM, database.dsn(), name);
    builder.environment().keySet().removeIf(variable -> variable.startsWith("HOLDFAST"));
    builder
        .environment()
        .put("PYTHONPATH", Path.of("../../python/src").toAbsolutePath().toString());
    return builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
  }
}
