/** Keeps sessions and their grants, whichever connection carries the calls. */
@NullMarked
package holdfast.internal.session;

import org.jspecify.annotations.NullMarked;
