package holdfast.internal.session;

import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.LockSet;
import holdfast.internal.Checks;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** The caller's handle of a set. */
final class DefaultLockSet extends AbstractHeld implements LockSet {
  private final Map<String, Grant> members = new LinkedHashMap<>();
  private final List<DefaultGrant> inOrder;

  DefaultLockSet(List<DefaultGrant> grants) {
    super(grants.stream().map(grant -> grant.hold).toList());
    inOrder = grants;
    grants.forEach(grant -> members.put(grant.name(), grant));
  }

  @Override
  public Grant get(String name) {
    Grant grant = members.get(name);
    if (grant == null) {
      throw new InvalidException("the lock set has no member " + Checks.quote(name));
    }
    return grant;
  }

  @Override
  public List<Grant> grants() {
    return List.copyOf(members.values());
  }

  @Override
  boolean leavesToTransaction(int member) {
    return inOrder.get(member).leavesToTransaction(0);
  }

  @Override
  public String toString() {
    return "LockSet" + members.keySet();
  }
}
