package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.LockLostException;
import holdfast.LossReason;
import holdfast.RefusedException;
import holdfast.internal.CurrentGrants.Binding;
import holdfast.internal.session.DefaultGrant;
import java.lang.ref.WeakReference;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.function.BooleanSupplier;

/** How long a grant covers work that has not ended with its job. */
public final class Grants {
  /**
   * The role of a grant in a task that its job may not wait for. Its connections do not join, and
   * it ends with the job, so the job's next run does not end a healthy task.
   */
  static final Object INHERITED = new Object();

  private static final Set<Grant> FINISHED_LATE =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  private static final Set<Grant> REFUSED =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  // The job's own binding, for grants that a task decorator has bound to other threads too.
  private static final Map<Grant, WeakReference<Binding>> ORIGINALS =
      Collections.synchronizedMap(new WeakHashMap<>());

  /** Notes whether a job that has outlasted its lock ends before anyone has taken over. */
  private record EndOfJob(Grant grant, LossPolicy policy) implements Runnable {
    @Override
    public void run() {
      if (original(grant).filter(Binding::isFencing).isPresent()) {
        return; // only one of the job's tasks has ended
      }
      if (loss(grant).isPresent()
          && policy.loss(grant, /* gated= */ true).isEmpty()
          && !hasSuccessor(grant).orElse(true)) {
        FINISHED_LATE.add(grant);
      }
    }
  }

  private Grants() {}

  /** Returns the grants that a task inherits if this thread submits it now. */
  public static List<Grant> toInherit(DataSourceFencing fencing) {
    List<Binding> bindings = fencing.bindings();
    for (Binding binding : bindings) {
      if (binding.role() != INHERITED) {
        EndOfJob end = new EndOfJob(binding.grant(), fencing.policy);
        binding.onClose(end);
        original(binding.grant()).ifPresent(job -> job.onClose(end));
      }
    }
    return bindings.stream().map(Binding::grant).toList();
  }

  /** Notes that a task gets a copy of a binding. The end of a copy is not the end of the job. */
  public static void noteCopy(Binding binding) {
    if (binding.role() != INHERITED) {
      ORIGINALS.putIfAbsent(binding.grant(), new WeakReference<>(binding));
    }
  }

  private static Optional<Binding> original(Grant grant) {
    return Optional.ofNullable(ORIGINALS.get(grant)).map(WeakReference::get);
  }

  /** Remembers the grant if the error is a gate's refusal of its token as stale. */
  static void noteIfStale(Grant grant, Exception error) {
    boolean stale = RefusedException.find(error).filter(e -> e.kind().equals("stale")).isPresent();
    if (stale) {
      awaitRelease(grant);
      if (!hasFinished(grant)) { // the next run of a job that has finished is no takeover
        REFUSED.add(grant);
      }
    }
  }

  /** Returns whether a gate has refused the grant as stale before its job finished. */
  static boolean wasRefused(Grant grant) {
    return REFUSED.contains(grant);
  }

  /** Returns nothing if the service is absent, or may have forgotten a successor. */
  private static Optional<Boolean> hasSuccessor(Grant grant) {
    return grant instanceof DefaultGrant own ? own.history().hasSuccessor() : Optional.empty();
  }

  private static boolean hasEndedAtService(Grant grant) {
    return grant instanceof DefaultGrant own && own.history().hasEnded();
  }

  /** Returns whether a grant that is in doubt has a successor, or may have had one. */
  static boolean mayBeReplaced(Grant grant) {
    return hasSuccessor(grant).orElseGet(() -> isUnfinished(grant));
  }

  /** Like {@link #mayBeReplaced}, but for any grant, so an absent service is no reason. */
  static boolean seemsReplaced(Grant grant) {
    return hasSuccessor(grant).orElseGet(() -> hasEndedAtService(grant) && isUnfinished(grant));
  }

  /**
   * Returns whether the grant is lost, and its connections may block a successor. A guess must not
   * end the connections of a job that may still write.
   */
  static boolean mayBlockSuccessor(Grant grant, LossPolicy policy) {
    if (loss(grant).isEmpty()) {
      return false;
    }
    return hasSuccessor(grant)
        .orElseGet(
            () -> policy.loss(grant, /* gated= */ true).isPresent() && hasEndedAtService(grant));
  }

  private static boolean isUnfinished(Grant grant) {
    awaitRelease(grant);
    return !hasFinished(grant);
  }

  /** Returns whether the job has ended without a takeover. Only the release's answer can tell. */
  static boolean hasFinished(Grant grant) {
    if (wasRefused(grant) || lacksAnswer(grant)) {
      return false; // the database decides
    }
    return isReleased(grant) || FINISHED_LATE.contains(grant);
  }

  /** Lets a task's write wait for that answer, or the job's next run could pass for a takeover. */
  static void awaitReleases(DataSourceFencing fencing, BooleanSupplier writes) {
    for (Binding binding : fencing.bindings()) {
      if (binding.role() == INHERITED && lacksAnswer(binding.grant()) && writes.getAsBoolean()) {
        awaitRelease(binding.grant());
      }
    }
  }

  /** Waits for that answer, and returns whether a task's write no longer needs this token. */
  static boolean outlivesJob(Binding binding) {
    if (binding.role() != INHERITED) {
      return false;
    }
    awaitRelease(binding.grant());
    return hasFinished(binding.grant());
  }

  private static void awaitRelease(Grant grant) {
    if (!wasRefused(grant) && lacksAnswer(grant)) {
      ((DefaultGrant) grant).awaitReleaseAnswer();
    }
  }

  private static boolean lacksAnswer(Grant grant) {
    return isReleased(grant) && grant instanceof DefaultGrant own && !own.isReleaseAnswered();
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
