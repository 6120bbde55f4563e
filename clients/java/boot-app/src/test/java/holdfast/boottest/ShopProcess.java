package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.shop.ShopApplication;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import org.hibernate.resource.jdbc.spi.StatementInspector;

/** The shop's node "paused", in a process that stops in the middle of its first scheduled job. */
final class ShopProcess implements AutoCloseable {
  private static final String STOPPING = "stopping before the update";

  private final Path logFile;
  private final Process process;

  /** Starts the process in a directory, which gets its log. */
  ShopProcess(Path directory, List<String> settings) throws IOException {
    logFile = directory.resolve("instance.log");
    ProcessBuilder builder =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            System.getProperty("java.class.path"),
            ShopApplication.class.getName(),
            "--holdfast.ttl=3s",
            "--holdfast.shedlock.early-takeover=" + Shop.LOCK,
            "--shop.node=paused",
            "--shop.schedule=* * * * * *",
            "--spring.jpa.properties.hibernate.session_factory.statement_inspector="
                + StopBeforeUpdate.class.getName());
    settings.forEach(setting -> builder.command().add("--" + setting));
    builder.directory(directory.toFile());
    process = builder.redirectErrorStream(true).redirectOutput(logFile.toFile()).start();
  }

  void awaitStop() {
    until("the job to stop", () -> !process.isAlive() || log().contains(STOPPING));
    assertTrue(process.isAlive(), this::log);
  }

  /** Lets the job continue, and returns when its write has been refused. */
  void resumeUntilRefused() {
    until(
        "the refusal",
        () -> {
          TestServer.signal(process.pid(), "CONT");
          return log().contains("refused by the gate (stale)");
        });
  }

  @Override
  public void close() {
    process.destroyForcibly().onExit().join();
    System.out.println(log());
  }

  private String log() {
    try {
      return Files.readString(logFile);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /**
   * Stops the process once, in the flush of a commit. That is after the client's last look at its
   * lease, so only the database can refuse the write.
   */
  public static final class StopBeforeUpdate implements StatementInspector {
    private static final long serialVersionUID = 1L;
    private static final AtomicBoolean STOPPED = new AtomicBoolean();

    @Override
    public String inspect(String sql) {
      if (sql.startsWith("update") && !STOPPED.getAndSet(true)) {
        System.out.println(STOPPING);
        TestServer.signal(ProcessHandle.current().pid(), "STOP");
      }
      return sql;
    }
  }
}
