package holdfast.boottest;

import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.shop.ReminderJob;
import java.nio.file.Path;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs a second instance of the application, which stops in the middle of its scheduled job. */
class PausedProcessTest {
  @TempDir Path directory;

  @Test
  void pausedJobCannotOverwriteItsSuccessor() throws Exception {
    String before = Shop.DATABASE.note();
    try (ShopProcess paused = new ShopProcess(directory, Shop.SETTINGS)) {
      paused.awaitStop();
      until(
          "the successor's run",
          () -> {
            Shop.bean(ReminderJob.class).remind();
            return Shop.DATABASE.note().equals(before + "successor;");
          });
      paused.resumeUntilRefused();

      // Its next run needs its only connection, and builds on the successor's write.
      until("the next run", () -> Shop.DATABASE.note().endsWith("paused;"));
      assertTrue(Shop.DATABASE.note().startsWith(before + "successor;paused;"));
    }
    until("the lock to be free", this::lockIsFree);
    Shop.assertNothingLeaked();
  }

  private boolean lockIsFree() {
    AtomicBoolean ran = new AtomicBoolean();
    Shop.bean(Jobs.class).locked(() -> ran.set(true));
    return ran.get();
  }
}
