package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.internal.CurrentGrants;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.RunnableScheduledFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;

/** How long a grant covers work that has not ended with its job. */
public final class Grants {
  /**
   * The role of a grant in a task that its job may not wait for. The token is added only at the
   * commit, and not after a release, so the job's next run does not end a healthy task.
   */
  public static final Object INHERITED = new Object();

  private Grants() {}

  /** Returns a task that runs under this thread's grants, in roles that follow from their own. */
  public static Runnable passTo(Runnable submitted, Runnable task, UnaryOperator<Object> role) {
    // A schedule outlives the job that has set it up.
    boolean scheduled =
        submitted instanceof RunnableScheduledFuture<?> future
            && (future.isPeriodic() || future.getDelay(TimeUnit.NANOSECONDS) > 0);
    List<CurrentGrants.Binding> bindings = scheduled ? List.of() : CurrentGrants.fencing();
    return () ->
        CurrentGrants.runTask(
            () -> {
              bindings.forEach(each -> bindOnce(each.grant(), role.apply(each.role())));
              task.run();
            });
  }

  /** An executor may have several decorators, and a task may submit itself without end. */
  private static void bindOnce(Grant grant, Object role) {
    boolean bound =
        CurrentGrants.fencing().stream()
            .anyMatch(each -> each.grant().equals(grant) && each.role() == role);
    if (!bound && !(role == INHERITED && isReleased(grant))) {
      CurrentGrants.bind(grant, role);
    }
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
