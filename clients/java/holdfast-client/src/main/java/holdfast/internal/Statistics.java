package holdfast.internal;

import java.util.concurrent.atomic.LongAdder;

/** A client's counters, for a metrics library. */
public final class Statistics {
  /** The calls that have asked for a lock or a set, whatever their result. */
  public final LongAdder waits = new LongAdder();

  /** The time that those calls have taken. */
  public final LongAdder waitNanos = new LongAdder();

  /** The grants that were lost. */
  public final LongAdder losses = new LongAdder();
}
