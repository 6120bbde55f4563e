/** A Spring Boot application with a scheduled job, as a user of ShedLock would write it. */
@NullMarked
package holdfast.shop;

import org.jspecify.annotations.NullMarked;
