package holdfast.boot;

import holdfast.Grant;
import holdfast.internal.spring.InheritedTask;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.jspecify.annotations.Nullable;

/**
 * The tasks that a pool has handed out without their wrappers. It keeps the locks of each one until
 * that task is submitted again, or is garbage.
 */
final class BareTasks {
  private final Map<Key, List<Grant>> grants = new ConcurrentHashMap<>();
  private final ReferenceQueue<Runnable> collected = new ReferenceQueue<>();

  /** Compares by identity, because an equal task may belong to no job. */
  private final class Key extends WeakReference<Runnable> {
    private final int hash;

    Key(Runnable task) {
      super(task, collected);
      hash = System.identityHashCode(task);
    }

    @Override
    public boolean equals(@Nullable Object other) {
      Runnable task = get();
      return this == other || (task != null && other instanceof Key key && key.refersTo(task));
    }

    @Override
    public int hashCode() {
      return hash;
    }
  }

  /** A future's wrapper has all that other code is likely to ask of it. */
  static boolean hasOwnClass(Object task) {
    return InheritedTask.mustStayUnwrapped(task, List.of()) && !(task instanceof Future);
  }

  /** Unwraps a task only if the application may need its class. A wrapper is fenced anywhere. */
  Runnable handOut(Runnable queued) {
    Runnable task = (Runnable) InheritedTask.unwrap(queued);
    List<Grant> inherited = InheritedTask.grantsOf(queued);
    if (inherited.isEmpty() || !hasOwnClass(task)) {
      return queued;
    }
    for (Reference<?> key = collected.poll(); key != null; key = collected.poll()) {
      grants.remove(key);
    }
    grants.put(new Key(task), inherited);
    return task;
  }

  /** Wraps a task again if it was handed out bare. */
  Runnable takeBack(Runnable task) {
    List<Grant> inherited = grants.isEmpty() ? null : grants.remove(new Key(task));
    return inherited == null
        ? task
        : (Runnable) InheritedTask.wrap(task, inherited, /* firstRunOnly= */ false);
  }
}
