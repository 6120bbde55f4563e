package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.internal.CurrentGrants.Binding;
import holdfast.internal.session.DefaultGrant;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;

/** How long a grant covers work that has not ended with its job. */
public final class Grants {
  /**
   * The role of a grant in a task that its job may not wait for. Its connections do not join, and
   * it ends with the job, so the job's next run does not end a healthy task.
   */
  static final Object INHERITED = new Object();

  private static final Set<Grant> FINISHED_LATE =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  /** Notes whether a job that has outlasted its lock ends before anyone has taken over. */
  private record EndOfJob(Grant grant, LossPolicy policy) implements Runnable {
    @Override
    public void run() {
      if (loss(grant).isPresent()
          && policy.loss(grant, /* gated= */ true).isEmpty()
          && !hasSuccessor(grant).orElse(true)) {
        FINISHED_LATE.add(grant);
      }
    }
  }

  private Grants() {}

  /** Returns a task with the same interfaces, which inherits this thread's locks and keeps none. */
  public static Object inherit(Object task, DataSourceFencing fencing) {
    return InheritedTask.wrap(task, toInherit(fencing));
  }

  /** Returns the grants that a task inherits if this thread submits it now. */
  public static List<Grant> toInherit(DataSourceFencing fencing) {
    List<Binding> bindings = fencing.bindings();
    bindings.stream()
        .filter(each -> each.role() != INHERITED)
        .forEach(each -> each.onClose(new EndOfJob(each.grant(), fencing.policy)));
    return bindings.stream().map(Binding::grant).toList();
  }

  static Optional<Boolean> hasSuccessor(Grant grant) {
    return grant instanceof DefaultGrant own ? own.history().hasSuccessor() : Optional.empty();
  }

  /** Returns whether the grant is lost, and the service has granted its lock again. */
  static boolean isReplaced(Grant grant) {
    return loss(grant).isPresent() && hasSuccessor(grant).orElse(false);
  }

  static boolean hasFinished(Grant grant) {
    return isReleased(grant) || FINISHED_LATE.contains(grant);
  }

  static boolean isReleased(Grant grant) {
    return end(grant).filter(end -> end.reason() == LossReason.RELEASED).isPresent();
  }

  static Optional<LockLostException> loss(Grant grant) {
    return end(grant).filter(end -> end.reason() != LossReason.RELEASED);
  }

  private static Optional<LockLostException> end(Grant grant) {
    try {
      grant.check();
      return Optional.empty();
    } catch (LockLostException e) {
      return Optional.of(e);
    }
  }
}
