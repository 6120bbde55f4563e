package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import holdfast.internal.config.Settings;
import java.net.InetAddress;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Chooses the server for the next call, among the configured ones and the members that the service
 * has named. Only the client's own threads use it.
 */
final class Servers {
  private static final int MAX_MEMBERS = 64;
  private static final int MAX_SLOWDOWN = 3;
  private static final long AVOID_TIME = 10 * Clock.SECOND;
  private static final long MEMORY = 60 * Clock.SECOND;
  // How long a client that has lost its server waits at another for a new leader.
  private static final long ELECTION_TIME = 1500 * Clock.MILLISECOND;

  private final Settings settings;
  private final Resolver resolver;
  private final Pool kept;
  private final Set<Address> reached = new HashSet<>();
  private final Map<Address, Long> avoidUntil = new HashMap<>();
  private List<Address> all;
  private List<Address> advertised = List.of();
  private volatile Route current;
  private int failuresInARow;
  private int slowdown;
  private long slowUntil;

  // The first server to fail since a call was served, and until when others may be replacing it.
  private @Nullable Address lost;
  private long electionUntil;

  Servers(Settings settings, Resolver resolver, Pool kept) {
    this.kept = kept;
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
    if (route == current) {
      failuresInARow = 0;
      lost = null;
    }
    reachable(route.address);
  }

  /** Records that a member at this address has answered, and knows a leader. */
  synchronized void reachable(Address address) {
    reached.add(address);
    avoidUntil.remove(address);
  }

  /** Returns whether the address is known to lead to one member only. */
  synchronized boolean isMember(Address address) {
    return advertised.size() > 1 && Collections.frequency(advertised, address) == 1;
  }

  /** Returns whether this server has failed so recently that the others may be replacing it. */
  synchronized boolean hasJustLost(String address) {
    return isElecting() && parse(address).equals(Optional.ofNullable(lost));
  }

  /** Moves on after a refusal, and returns true, unless the other members would refuse too. */
  synchronized boolean refused(Route route) {
    if (route == current && isElecting() && !route.address.equals(lost)) {
      return false;
    }
    failed(route);
    return true;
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
    if (lost == null) {
      lost = route.address;
      electionUntil = Clock.now() + Math.min(ELECTION_TIME, settings.ttl() / 10);
    }
    // Later, all take turns, since the members with kept connections may be a minority.
    for (Address other : all) {
      boolean usable = !other.equals(route.address) && !isAvoided(other);
      if (isElecting() && usable && kept.reaches(other)) {
        moveTo(other);
        return;
      }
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
    advertised = members.stream().limit(MAX_MEMBERS).flatMap(text -> parse(text).stream()).toList();
    all = Stream.concat(settings.addresses().stream(), advertised.stream()).distinct().toList();
    prefetch();
  }

  /** Resolves all names while DNS works. */
  synchronized void prefetch() {
    all.forEach(resolver::prefetch);
  }

  /** Starts again with the configured servers, after a move to another service. */
  synchronized void reset() {
    all = settings.addresses();
    advertised = List.of();
    avoidUntil.clear();
    moveTo(all.get(0));
  }

  private void moveTo(Address address) {
    // An avoided address is the last resort, and gets the full timeout.
    current = new Route(address, !reached.contains(address) && !isAvoided(address));
  }

  private boolean isElecting() {
    return lost != null && Clock.now() < electionUntil;
  }

  private boolean isAvoided(Address address) {
    return Clock.now() < avoidUntil.getOrDefault(address, 0L);
  }

  private Optional<Address> parse(String text) {
    try {
      return Optional.of(Address.parse(text)).filter(settings.credentials()::protectsToken);
    } catch (IllegalArgumentException e) {
      return Optional.empty();
    }
  }
}
