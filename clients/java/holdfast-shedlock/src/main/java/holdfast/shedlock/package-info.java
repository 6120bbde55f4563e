/**
 * Runs ShedLock's jobs under Holdfast locks. See {@link holdfast.shedlock.HoldfastLockProvider}.
 */
@NullMarked
package holdfast.shedlock;

import org.jspecify.annotations.NullMarked;
