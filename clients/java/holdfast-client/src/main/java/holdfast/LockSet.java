package holdfast;

import java.util.List;

/**
 * Several locks that are held and released together. Losing one member is a loss of the set, but
 * frees none of the others.
 */
public interface LockSet extends Held {
  /**
   * Returns the member with this name.
   *
   * @throws InvalidException if the set has no such member
   */
  Grant get(String name);

  /** Returns the members in the order of their acquisition. */
  List<Grant> grants();
}
