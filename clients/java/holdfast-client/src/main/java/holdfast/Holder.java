package holdfast;

import java.io.Serializable;
import java.time.Duration;

/**
 * A holder of a lock, as the service sees it.
 *
 * @param label the label of the holder's client
 * @param host the machine that the holder runs on
 * @param token its fencing token, or an empty string if the service withholds it
 * @param tokenNumber the number of that token
 * @param shared whether it holds the lock together with other shared holders
 * @param heldFor the time since the grant
 * @param revoked whether it has been told to stop
 */
public record Holder(
    String label,
    String host,
    String token,
    long tokenNumber,
    boolean shared,
    Duration heldFor,
    boolean revoked)
    implements Serializable {}
