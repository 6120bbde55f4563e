package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.internal.CurrentGrants;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ScheduledFuture;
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
    List<CurrentGrants.Binding> bindings =
        submitted instanceof ScheduledFuture ? List.of() : CurrentGrants.fencing();
    return () ->
        CurrentGrants.runTask(
            () -> {
              bindings.forEach(each -> CurrentGrants.bind(each.grant(), role.apply(each.role())));
              task.run();
            });
  }

  static boolean isReleased(Grant grant) {
    return end(grant).filter(end -> end.reason() == LossReason.RELEASED).isPresent();
  }

  static Optional<LockLostException> loss(Grant grant) {
    return end(grant).filter(end -> end.reason() != LossReason.RELEASED);
  }

  /**
   * Returns a view for a transaction that is under way. If another thread releases the grant, the
   * database still accepts the commit unless there is a successor.
   */
  static Grant ignoringRelease(Grant grant) {
    return Proxies.of(
        Grant.class,
        grant,
        (proxy, method, arguments) -> {
          if (!method.getName().equals("check")) {
            return Proxies.forward(grant, method, arguments);
          }
          Optional<LockLostException> loss = loss(grant);
          if (loss.isPresent()) {
            throw loss.get();
          }
          return null;
        });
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
