/** Keeps locks in PostgreSQL, with the SQL that all clients share. It is not part of the API. */
@NullMarked
package holdfast.internal.engine;

import org.jspecify.annotations.NullMarked;
