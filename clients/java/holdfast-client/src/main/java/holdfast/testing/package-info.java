/** A lock service in memory, for the tests of an application. */
@NullMarked
package holdfast.testing;

import org.jspecify.annotations.NullMarked;
