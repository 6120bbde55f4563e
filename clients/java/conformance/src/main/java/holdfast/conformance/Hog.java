package holdfast.conformance;

import java.lang.reflect.Method;
import java.util.concurrent.ForkJoinPool;

/** Occupies the common pool, and on newer JDKs the carriers of virtual threads. */
final class Hog {
  private static volatile long millis;

  private Hog() {}

  static void occupyPools(long duration) {
    millis = duration;
    for (int i = 0; i < ForkJoinPool.getCommonPoolParallelism(); i++) {
      ForkJoinPool.commonPool().execute(Hog::sleep);
    }
    if (Runtime.version().feature() < 21) {
      return;
    }
    try {
      Method start = Thread.class.getMethod("startVirtualThread", Runnable.class);
      for (int i = 0; i < Runtime.getRuntime().availableProcessors(); i++) {
        start.invoke(null, (Runnable) () -> Pin.touch());
      }
    } catch (ReflectiveOperationException e) {
      throw new LinkageError("this JDK should have virtual threads", e);
    }
  }

  private static void sleep() {
    try {
      Thread.sleep(millis);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  /** A virtual thread keeps its carrier while it runs a class's initializer, or waits for one. */
  private static final class Pin {
    static {
      sleep();
    }

    static void touch() {}
  }
}
