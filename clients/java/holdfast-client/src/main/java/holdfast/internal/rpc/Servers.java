package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import holdfast.internal.config.Settings;
import java.net.InetAddress;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * Chooses the server for the next call, among the configured ones and the members that the service
 * has named. Only the client's own threads use it.
 */
final class Servers {
  private static final int MAX_MEMBERS = 64;
  private static final int MAX_SLOWDOWN = 3;
  private static final long AVOID_TIME = 10 * Clock.SECOND;
  private static final long MEMORY = 60 * Clock.SECOND;

  private final Settings settings;
  private final Resolver resolver;
  private final Set<Address> reached = new HashSet<>();
  private final Map<Address, Long> avoidUntil = new HashMap<>();
  private List<Address> all;
  private volatile Route current;
  private int failuresInARow;
  private int slowdown;
  private long slowUntil;

  Servers(Settings settings, Resolver resolver) {
    this.settings = settings;
    this.resolver = resolver;
    all = settings.addresses();
    reached.addAll(all);
    current = new Route(all.get(0), false);
  }

  Route current() {
    return current;
  }

  /** Returns the configured addresses and those of the members. */
  synchronized List<Address> known() {
    return List.copyOf(all);
  }

  /** Multiplies a timeout while attempts keep running out, as on a slow link. */
  synchronized long stretch(long timeout) {
    return Clock.now() < slowUntil ? timeout << slowdown : timeout;
  }

  synchronized void succeeded(Route route) {
    route.heardAt = Clock.now();
    failuresInARow = 0;
    reached.add(route.address);
    avoidUntil.remove(route.address);
  }

  /** Moves on to the next server. Concurrent failures on one route move on only once. */
  synchronized void failed(Route route) {
    if (route != current) {
      return;
    }
    InetAddress ip = route.ip;
    if (ip != null) {
      resolver.demote(route.address, ip);
    }
    // Members may be out of reach, as behind a load balancer, so the configured servers go first.
    List<Address> configured = settings.addresses();
    boolean preferred = ++failuresInARow <= configured.size() || route.doubtful;
    boolean stay = preferred && !configured.stream().allMatch(this::isAvoided);
    List<Address> candidates = stay ? configured : all;
    int next = candidates.indexOf(route.address) + 1;
    for (int i = 0; i < candidates.size(); i++) {
      if (!isAvoided(candidates.get((next + i) % candidates.size()))) {
        next += i;
        break;
      }
    }
    moveTo(candidates.get(next % candidates.size()));
  }

  /** Moves on from a server that could not be connected to, and avoids it for a while. */
  synchronized void unreachable(Route route) {
    avoidUntil.put(route.address, Clock.now() + (route.doubtful ? MEMORY : AVOID_TIME));
    failed(route);
  }

  /** Like {@link #unreachable}, and also ends the calls that still wait for the server. */
  synchronized void timedOut(Route route) {
    if (!route.silent && !route.doubtful) {
      // One timeout points to one server. Several point to the network, or to this machine.
      long now = Clock.now();
      slowdown = now < slowUntil ? Math.min(slowdown + 1, MAX_SLOWDOWN) : 0;
      slowUntil = now + MEMORY;
    }
    route.silent = true;
    unreachable(route);
  }

  /** Moves to the leader that a follower has named. Returns false if it is out of reach. */
  synchronized boolean follow(String leader) {
    Address address = parse(leader).orElse(null);
    if (address == null || isAvoided(address)) {
      return false;
    }
    if (!all.contains(address) && all.size() < 2 * MAX_MEMBERS) {
      all = new ArrayList<>(all);
      all.add(address);
    }
    if (!address.equals(current.address)) {
      moveTo(address);
    }
    return true;
  }

  /** Records the addresses that the members advertise. */
  synchronized void setMembers(List<String> members) {
    all = new ArrayList<>(settings.addresses());
    for (String member : members.subList(0, Math.min(members.size(), MAX_MEMBERS))) {
      parse(member).filter(address -> !all.contains(address)).ifPresent(all::add);
    }
    prefetch();
  }

  /** Resolves all names while DNS works. */
  synchronized void prefetch() {
    all.forEach(resolver::prefetch);
  }

  /** Starts again with the configured servers, after a move to another service. */
  synchronized void reset() {
    all = settings.addresses();
    avoidUntil.clear();
    moveTo(all.get(0));
  }

  private void moveTo(Address address) {
    // An avoided address is the last resort, and gets the full timeout.
    current = new Route(address, !reached.contains(address) && !isAvoided(address));
  }

  private boolean isAvoided(Address address) {
    return Clock.now() < avoidUntil.getOrDefault(address, 0L);
  }

  private Optional<Address> parse(String advertised) {
    try {
      return Optional.of(Address.parse(advertised)).filter(settings.credentials()::protectsToken);
    } catch (IllegalArgumentException e) {
      return Optional.empty();
    }
  }
}
