/** Fences JDBC transactions on PostgreSQL. Start with {@link holdfast.jdbc.PostgresGate}. */
@NullMarked
package holdfast.jdbc;

import org.jspecify.annotations.NullMarked;
