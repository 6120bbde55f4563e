/** Fences the connections of a data source, and keeps JPA from using data older than a lock. */
@NullMarked
package holdfast.internal.spring;

import org.jspecify.annotations.NullMarked;
