package holdfast;

/**
 * Work that runs under a lock.
 *
 * @param <E> the checked exception that the work throws, if any
 */
@FunctionalInterface
public interface LockedTask<E extends Exception> {
  /** Does the work. The caller releases the grant afterwards. */
  void run(Grant grant) throws E, InterruptedException;
}
