package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import holdfast.internal.config.Settings;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * What a client knows about the one service that it belongs to. Two services do not exclude each
 * other's holders, so the client must never mix them.
 */
final class ServiceIdentity {
  private final Settings settings;

  // These describe the time since the client's own service last answered.
  private final Map<Address, Json> others = new HashMap<>();
  private final Set<Address> missed = new HashSet<>();
  private long successorSince = Clock.FOREVER;

  private volatile Json own = Json.EMPTY;

  ServiceIdentity(Settings settings) {
    this.settings = settings;
  }

  /** Returns the header that makes other services refuse a call, or "" before the first contact. */
  String header() {
    String incarnation = own.text("incarnation");
    return incarnation.isEmpty() ? "" : "Holdfast-Incarnation: " + incarnation + "\r\n";
  }

  /** Throws unless a GetStatus response comes from this client's service. */
  synchronized void check(Address address, Json status) throws RpcException {
    String incarnation = status.text("incarnation");
    if (!(status.has("version") || status.has("role")) || !incarnation.matches("[0-9a-f]*")) {
      throw RpcException.misconfigured(address + " is not a Holdfast server", false, null);
    }
    // A member that is still joining knows only the incarnation.
    boolean complete = status.number("appliedIndex") > 0;
    boolean known = own.has("incarnation");
    if (!known || !incarnation.equals(own.text("incarnation"))) {
      boolean pinned = !settings.domain().isEmpty();
      if ((pinned && !complete) || (known && incarnation.isEmpty())) {
        throw RpcException.unavailable(
            address + " does not yet say which service it belongs to", null);
      }
      if (pinned && !status.text("domain").equals(settings.domain())) {
        throw RpcException.misconfigured(
            String.format(
                "%s belongs to another lock service: its domain is %.32s, and"
                    + " HOLDFAST_SERVICE_DOMAIN requires %s",
                address, status.text("domain"), settings.domain()),
            false,
            null);
      }
      if (known) {
        others.put(address, status);
        if (isSuccessor(status)) {
          successorSince = Math.min(successorSince, Clock.now());
        }
        throw RpcException.unavailable(describeOther(address, status), null);
      }
    }
    answered();
    if (!known || complete) {
      own = status;
    }
  }

  /**
   * Moves to a service that was restored from this client's, or that answers at every configured
   * address. No session may be alive. Returns whether there is such a service.
   */
  synchronized boolean adoptReplacement() {
    for (Json other : others.values()) {
      boolean everywhere =
          settings.addresses().stream()
              .map(address -> others.getOrDefault(address, Json.EMPTY).text("incarnation"))
              .allMatch(other.text("incarnation")::equals);
      if (isSuccessor(other) || everywhere) {
        own = other;
        answered();
        return true;
      }
    }
    return false;
  }

  /** Records an answer of the client's own service. */
  synchronized void answered() {
    others.clear();
    missed.clear();
    successorSince = Clock.FOREVER;
  }

  /** Records that no member was found at an address. */
  synchronized void missed(Address address) {
    missed.add(address);
  }

  /** Returns whether no address has had a member since a restored service answered, a while ago. */
  synchronized boolean isSuperseded(List<Address> addresses, long delay) {
    return successorSince <= Clock.now() - delay && missed.containsAll(addresses);
  }

  private boolean isSuccessor(Json other) {
    return other.text("domain").equals(own.text("domain"))
        && other.number("epoch") > own.number("epoch");
  }

  private String describeOther(Address address, Json status) {
    if (status.text("domain").equals(own.text("domain"))) {
      return address
          + " belongs to another lock service, a copy of this client's; if the service was"
          + " restored, stop its old members";
    }
    return String.format(
        "%s belongs to another lock service (domain %.32s, not %.32s); if the service was replaced"
            + " on purpose, restart this client",
        address, status.text("domain"), own.text("domain"));
  }
}
