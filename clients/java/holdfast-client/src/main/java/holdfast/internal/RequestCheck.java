package holdfast.internal;

import holdfast.Gate;
import holdfast.LockOptions;

/**
 * A framework's check before a lock is requested. For a gate that implements it, it replaces {@link
 * Gate#beforeAcquire}, which does not see the options.
 */
@FunctionalInterface
public interface RequestCheck {
  /** Runs on the caller's thread, and may throw to refuse the request. */
  void check(String lock, LockOptions options);
}
