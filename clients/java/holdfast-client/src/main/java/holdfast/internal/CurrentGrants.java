package holdfast.internal;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.InvalidException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** Records which grants are current on each thread. */
public final class CurrentGrants {
  // Another thread may close a scope. An empty list does not keep this class loader alive.
  private static final ThreadLocal<List<Binding>> BINDINGS =
      ThreadLocal.withInitial(CopyOnWriteArrayList::new);

  private CurrentGrants() {}

  /** Makes a grant current on this thread. */
  public static Grant.Scope bind(Grant grant) {
    List<Binding> bindings = BINDINGS.get();
    Binding binding = new Binding(bindings, grant);
    bindings.add(binding);
    return binding;
  }

  /** Returns this thread's grants, outermost first. */
  public static List<Grant> all() {
    List<Grant> grants = new ArrayList<>();
    for (Binding binding : BINDINGS.get()) {
      if (!binding.closed) {
        grants.add(binding.grant);
      }
    }
    return List.copyOf(grants);
  }

  /** Returns this thread's innermost grant of a lock. */
  public static Grant get(String name) {
    requireNonNull(name, "name");
    List<Grant> grants = all();
    for (int i = grants.size() - 1; i >= 0; i--) {
      if (grants.get(i).name().equals(name)) {
        return grants.get(i);
      }
    }
    throw new InvalidException(
        "this thread has no current grant of lock "
            + Checks.quote(name)
            + ": run the work under withLock, asLock or ShedLock, or pass the grant to it");
  }

  private static final class Binding implements Grant.Scope {
    private final List<Binding> bindings;
    private final Grant grant;
    private volatile boolean closed;

    Binding(List<Binding> bindings, Grant grant) {
      this.bindings = bindings;
      this.grant = grant;
    }

    @Override
    public void close() {
      closed = true;
      try {
        bindings.remove(this);
      } catch (OutOfMemoryError e) {
        // The binding no longer counts, and the caller still has to release the grant.
      }
    }
  }
}
