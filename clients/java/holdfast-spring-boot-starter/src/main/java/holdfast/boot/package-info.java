/** Spring Boot's auto-configuration for Holdfast, and the migration that installs its gate. */
@NullMarked
package holdfast.boot;

import org.jspecify.annotations.NullMarked;
