package holdfast;

/**
 * A token in a form that a document store can compare as text. See {@link Token#stamp}.
 *
 * <p>A holder may claim a document whose stamp is absent, equals {@code value}, or lies between
 * {@code low} and {@code high}. That range has exactly the older stamps of the same fence domain,
 * slot and lock.
 *
 * @param low the lower bound of the older stamps
 * @param high their upper bound
 * @param value the text to store in the claim, and to require in every later write
 */
public record Stamp(String low, String high, String value) {}
