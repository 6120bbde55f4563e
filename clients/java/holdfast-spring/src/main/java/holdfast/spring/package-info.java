/** Fences Spring's transactions. See {@link holdfast.spring.FencedTransactions}. */
@NullMarked
package holdfast.spring;

import org.jspecify.annotations.NullMarked;
