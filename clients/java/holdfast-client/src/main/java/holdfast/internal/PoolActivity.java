package holdfast.internal;

import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;

/**
 * Tells a busy pool from a stuck one. JDBC has no statistics, so this knows only of the connections
 * that are borrowed through this library.
 */
public final class PoolActivity {
  private static final Map<Key, PoolActivity> ALL = new ConcurrentHashMap<>();
  private static final ReferenceQueue<DataSource> COLLECTED = new ReferenceQueue<>();

  /** Limits the warnings about this pool. */
  public final Throttle advice = new Throttle();

  private volatile long servedAt;

  /** Compares by identity, because any call of a proxy may create its bean or select a route. */
  private static final class Key extends WeakReference<DataSource> {
    private final int hash;

    Key(DataSource pool) {
      super(pool, COLLECTED);
      hash = System.identityHashCode(pool);
    }

    @Override
    public boolean equals(@Nullable Object other) {
      DataSource pool = get();
      return other == this || (pool != null && other instanceof Key key && key.refersTo(pool));
    }

    @Override
    public int hashCode() {
      return hash;
    }
  }

  private PoolActivity() {}

  /** Returns the record that all gates of this data source share. */
  public static PoolActivity of(DataSource pool) {
    for (Reference<?> gone = COLLECTED.poll(); gone != null; gone = COLLECTED.poll()) {
      ALL.remove((Key) gone);
    }
    return ALL.computeIfAbsent(new Key(pool), _ -> new PoolActivity());
  }

  /** Records that the pool has just given a connection. */
  public void served() {
    servedAt = Clock.now();
  }

  /** Returns when the pool last gave a connection, or 0. */
  public long servedAt() {
    return servedAt;
  }
}
