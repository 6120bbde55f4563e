/** Ends a grant's time on a thread together with the thread's web request. */
@NullMarked
package holdfast.internal.web;

import org.jspecify.annotations.NullMarked;
