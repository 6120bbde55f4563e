package holdfast;

import org.jspecify.annotations.Nullable;

/**
 * Work that runs under a lock and has a result.
 *
 * @param <T> the result
 * @param <E> the checked exception that the work throws, if any
 */
@FunctionalInterface
public interface LockedFunction<T extends @Nullable Object, E extends Exception> {
  /** Does the work. The caller releases the grant afterwards. */
  T apply(Grant grant) throws E, InterruptedException;
}
