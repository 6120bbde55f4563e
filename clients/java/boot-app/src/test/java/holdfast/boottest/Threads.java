package holdfast.boottest;

import holdfast.spring.Fencing;
import java.util.concurrent.CompletableFuture;

/**
 * Runs work on a new thread, and waits for it. This is apart from {@link Bank}, whose first use
 * starts two applications, and so must not happen inside a job.
 */
final class Threads {
  private Threads() {}

  static void onAnotherThread(Runnable work) {
    CompletableFuture.runAsync(work, task -> new Thread(task).start()).join();
  }

  /** Runs unrelated work. A thread that a job starts would otherwise count as its helper. */
  static void asRequest(Runnable work) {
    Fencing.runUnfenced(() -> onAnotherThread(work));
  }
}
