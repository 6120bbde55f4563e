package holdfast.conformance;

import java.util.concurrent.ForkJoinPool;

/** Occupies the common pool and the carriers of virtual threads. */
final class Hog {
  private static volatile long millis;

  private Hog() {}

  static void occupyPools(long duration) {
    millis = duration;
    for (int i = 0; i < ForkJoinPool.getCommonPoolParallelism(); i++) {
      ForkJoinPool.commonPool().execute(Hog::sleep);
    }
    for (int i = 0; i < Runtime.getRuntime().availableProcessors(); i++) {
      Thread.startVirtualThread(() -> Pin.touch());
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
