package holdfast;

import java.io.Serializable;

/**
 * The latest attempt at a once-for key.
 *
 * @param key the key
 * @param outcome "running", "succeeded", "failed" or "lost"
 * @param attempts the number of runs of the key, including this one
 * @param label the label of its client, or "" for an old run
 * @param host the host of its client, or "" for an old run
 */
public record Run(String key, String outcome, int attempts, String label, String host)
    implements Serializable {}
