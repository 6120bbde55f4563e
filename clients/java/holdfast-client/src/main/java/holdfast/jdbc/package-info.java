/**
 * Fences JDBC transactions with {@link holdfast.jdbc.PostgresGate} or {@link
 * holdfast.jdbc.MySqlGate}.
 */
@NullMarked
package holdfast.jdbc;

import org.jspecify.annotations.NullMarked;
