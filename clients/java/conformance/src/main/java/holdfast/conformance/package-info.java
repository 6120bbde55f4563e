/** The adapter for the conformance suite, whose actor_test.go defines the commands and events. */
@NullMarked
package holdfast.conformance;

import org.jspecify.annotations.NullMarked;
