/**
 * Locks with fencing tokens, from a Holdfast service. Start with {@link holdfast.HoldfastClient}.
 *
 * <p>All errors are unchecked, and extend {@link holdfast.HoldfastException}.
 */
@NullMarked
package holdfast;

import org.jspecify.annotations.NullMarked;
