package holdfast.shedlock;

import static java.lang.StackWalker.Option.RETAIN_CLASS_REFERENCE;
import static java.lang.StackWalker.Option.SHOW_HIDDEN_FRAMES;

import java.lang.StackWalker.StackFrame;
import java.util.Iterator;
import java.util.Set;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;

/** Tells who is asking a provider for a lock. ShedLock's request does not say. */
final class Callers {
  // A provider that is a lambda has only a hidden frame.
  private static final StackWalker STACK =
      StackWalker.getInstance(Set.of(RETAIN_CLASS_REFERENCE, SHOW_HIDDEN_FRAMES));

  private Callers() {}

  /**
   * Returns whether the request comes from a {@link LockingTaskExecutor}, which runs every {@code
   * SchedulerLock} method and always unlocks. If the nearest executor has called anything but a
   * provider, it is running a job, and that job has made the request itself.
   */
  static boolean isExecutor() {
    return STACK.walk(frames -> isExecutor(frames.iterator()));
  }

  private static boolean isExecutor(Iterator<StackFrame> frames) {
    boolean calledProvider = false;
    while (frames.hasNext()) {
      Class<?> type = frames.next().getDeclaringClass();
      if (LockingTaskExecutor.class.isAssignableFrom(type)) {
        return calledProvider;
      }
      calledProvider = LockProvider.class.isAssignableFrom(type);
    }
    return false;
  }
}
