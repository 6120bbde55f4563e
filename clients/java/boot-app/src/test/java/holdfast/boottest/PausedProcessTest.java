package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.shop.ReminderJob;
import holdfast.shop.ShopApplication;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.atomic.AtomicBoolean;
import org.hibernate.resource.jdbc.spi.StatementInspector;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs a second instance of the application, which stops in the middle of its scheduled job. */
class PausedProcessTest {
  private static final String STOPPING = "stopping before the update";

  @TempDir Path directory;

  @Test
  void pausedJobCannotOverwriteItsSuccessor() throws Exception {
    String before = Shop.DATABASE.note();
    Process paused = startInstance();
    try {
      until("the job to stop", () -> !paused.isAlive() || log().contains(STOPPING));
      assertTrue(paused.isAlive(), this::log);
      until(
          "the successor's run",
          () -> {
            Shop.bean(ReminderJob.class).remind();
            return Shop.DATABASE.note().equals(before + "successor;");
          });

      until(
          "the refusal",
          () -> {
            TestServer.signal(paused.pid(), "CONT");
            return log().contains("refused by the gate (stale)");
          });

      // Its next run needs its only connection, and builds on the successor's write.
      until("the next run", () -> Shop.DATABASE.note().endsWith("paused;"));
      assertTrue(Shop.DATABASE.note().startsWith(before + "successor;paused;"));
    } finally {
      paused.destroyForcibly().waitFor();
      System.out.println(log());
    }
    until("the lock to be free", this::lockIsFree);
    Shop.assertNothingLeaked();
  }

  private boolean lockIsFree() {
    AtomicBoolean ran = new AtomicBoolean();
    Shop.bean(Jobs.class).locked(() -> ran.set(true));
    return ran.get();
  }

  private Process startInstance() throws IOException {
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
    Shop.SETTINGS.forEach(setting -> builder.command().add("--" + setting));
    return builder.redirectErrorStream(true).redirectOutput(logFile().toFile()).start();
  }

  private Path logFile() {
    return directory.resolve("instance.log");
  }

  private String log() {
    try {
      return Files.readString(logFile());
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
