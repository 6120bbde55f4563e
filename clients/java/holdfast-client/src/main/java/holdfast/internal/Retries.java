package holdfast.internal;

import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;

/**
 * Keeps the steps that an error has interrupted, until a session's thread runs them again.
 *
 * <p>An {@link OutOfMemoryError} can reach any thread, and the application may well survive it. A
 * release that it skipped would leave the lock taken for as long as the session is renewed.
 */
public final class Retries {
  private final AtomicReference<@Nullable Step> postponed = new AtomicReference<>();

  /** Work that must not be skipped. It has to be allocated before it is needed. */
  public abstract static class Step implements Runnable {
    private final Retries retries;
    private @Nullable Step next;

    /** Creates a step that goes to this list when it fails. */
    protected Step(Retries retries) {
      this.retries = retries;
    }

    /** Does the work without blocking. It must be safe to call again after it has thrown. */
    protected abstract void perform();

    /** Does the work now, or else later. It never throws. */
    @Override
    public final void run() {
      try {
        perform();
      } catch (Throwable t) {
        retries.postpone(this);
      }
    }
  }

  /** Returns a step that does this work. */
  public Step step(Runnable work) {
    return new Step(this) {
      @Override
      protected void perform() {
        work.run();
      }
    };
  }

  /** Runs the postponed steps, and returns whether none is left. */
  public boolean runAll() {
    Step step = postponed.getAndSet(null);
    while (step != null) {
      Step next = step.next;
      step.run();
      step = next;
    }
    return postponed.get() == null;
  }

  // The steps link to each other, so that this allocates nothing.
  private void postpone(Step step) {
    do {
      step.next = postponed.get();
    } while (!postponed.compareAndSet(step.next, step));
  }
}
