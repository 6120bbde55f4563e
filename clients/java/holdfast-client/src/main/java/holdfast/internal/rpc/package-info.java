/** Finds the service, and carries calls to it. */
@NullMarked
package holdfast.internal.rpc;

import org.jspecify.annotations.NullMarked;
