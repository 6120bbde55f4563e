package holdfast.internal;

import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.internal.session.Acquirer;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.session.Want;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/** Presents a client's locks as {@link Lock}s that are reentrant for each thread and name. */
final class LockViews {
  private final Acquirer acquirer;
  private final Map<Owner, Entry> entries = new ConcurrentHashMap<>();

  private record Owner(Thread thread, String name) {}

  /** A thread's hold on a name. Only that thread uses it. */
  private static final class Entry {
    final DefaultGrant grant;
    final Grant.Scope scope;
    long count = 1;

    Entry(DefaultGrant grant) {
      this.grant = grant;
      scope = grant.enterBlock();
    }
  }

  LockViews(Acquirer acquirer) {
    this.acquirer = acquirer;
  }

  Lock of(Want want) {
    return new View(want);
  }

  private final class View implements Lock {
    private final Want want;

    View(Want want) {
      this.want = want;
    }

    @Override
    public void lock() {
      enterUninterruptibly(Clock.FOREVER);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
      enter(Clock.FOREVER);
    }

    @Override
    public boolean tryLock() {
      return enterUninterruptibly(0);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
      return enter(Math.min(Math.max(unit.toNanos(time), 0), Clock.FOREVER - 1));
    }

    @Override
    public void unlock() {
      Owner owner = owner();
      Entry entry = entries.get(owner);
      if (entry == null) {
        throw new IllegalMonitorStateException(
            "this thread does not hold lock " + Checks.quote(want.name()));
      }
      if (--entry.count > 0) {
        entry.grant.check();
        return;
      }
      entries.remove(owner);
      entry.scope.close();
      entry.grant.close();
    }

    @Override
    public Condition newCondition() {
      throw new UnsupportedOperationException("Holdfast's locks have no conditions");
    }

    @Override
    public String toString() {
      return "Lock[" + want.name() + "]";
    }

    private boolean enterUninterruptibly(long wait) {
      boolean interrupted = false;
      try {
        while (true) {
          try {
            return enter(wait);
          } catch (InterruptedException e) {
            interrupted = true;
          }
        }
      } finally {
        if (interrupted) {
          Thread.currentThread().interrupt();
        }
      }
    }

    private boolean enter(long wait) throws InterruptedException {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      Entry entry = entries.get(owner());
      if (entry != null) {
        reenter(entry);
        return true;
      }
      DefaultGrant grant =
          wait == Clock.FOREVER ? acquirer.acquire(want, wait) : acquirer.tryAcquire(want, wait);
      if (grant != null) {
        record(grant);
      }
      return grant != null;
    }

    private void record(DefaultGrant grant) {
      Entry entry = null;
      try {
        entry = new Entry(grant);
        entries.put(owner(), entry);
      } catch (Error e) {
        if (entry != null) {
          entry.scope.close();
        }
        grant.releaseAsFailed();
        throw e;
      }
    }

    private void reenter(Entry entry) {
      // Success would let two threads believe that they hold the lock. With false, a caller that
      // polls would never unlock, and so never get the lock again.
      entry.grant.check();
      if (!entry.grant.gates().containsAll(want.options().getGates())) {
        throw new InvalidException(
            "this thread holds lock "
                + Checks.quote(want.name())
                + " without this view's gates: give the outer view the same gates");
      }
      entry.count++;
    }

    private Owner owner() {
      return new Owner(Thread.currentThread(), want.name());
    }
  }
}
