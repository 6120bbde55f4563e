/** An application that was written for ShedLock, and knows nothing of Holdfast. */
@NullMarked
package holdfast.bank;

import org.jspecify.annotations.NullMarked;
