/** The client's implementation. Nothing in this package or below it is part of the API. */
@NullMarked
package holdfast.internal;

import org.jspecify.annotations.NullMarked;
