/** The lock service of the test double. */
@NullMarked
package holdfast.internal.memory;

import org.jspecify.annotations.NullMarked;
