/** Reads and validates a client's settings and credentials. */
@NullMarked
package holdfast.internal.config;

import org.jspecify.annotations.NullMarked;
