package holdfast.internal.rpc;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import holdfast.internal.Clock;
import holdfast.internal.Workers;
import holdfast.internal.config.Address;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * Resolves names on threads of their own, because a lookup has no timeout. It keeps the last
 * addresses of each name for when DNS is slow or fails.
 */
final class Resolver {
  private static final long WAIT_FOR_REFRESH = 50 * Clock.MILLISECOND;

  /** The system's resolver, or a test's. */
  @FunctionalInterface
  interface Lookup {
    InetAddress[] addressesOf(String host) throws UnknownHostException;
  }

  private final Workers workers;
  private final Lookup lookup;
  private final Map<String, Name> names = new ConcurrentHashMap<>();

  Resolver(Workers workers, Lookup lookup) {
    this.workers = workers;
    this.lookup = lookup;
  }

  /** Returns the IP addresses of a server. Those that have failed most recently come last. */
  List<InetAddress> resolve(Address address, long timeout) throws IOException {
    if (address.isLiteral()) {
      return List.of(InetAddress.getByName(address.host()));
    }
    try {
      return name(address).resolve(timeout);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InterruptedIOException("the client is closed");
    }
  }

  /** Looks a name up while DNS works, for a server that may be needed later. */
  void prefetch(Address address) {
    if (!address.isLiteral()) {
      name(address).refresh();
    }
  }

  /** Moves an IP address to the end of its name's list. */
  void demote(Address address, InetAddress ip) {
    if (!address.isLiteral()) {
      name(address).demote(ip);
    }
  }

  private Name name(Address address) {
    return names.computeIfAbsent(address.host(), Name::new);
  }

  private final class Name {
    private final String host;
    private final Map<InetAddress, Long> failedAt = new HashMap<>();
    private List<InetAddress> known = List.of();
    private @Nullable UnknownHostException failure;
    private boolean running;

    Name(String host) {
      this.host = host;
    }

    synchronized List<InetAddress> resolve(long timeout) throws IOException, InterruptedException {
      refresh();
      long deadline = Clock.now() + (known.isEmpty() ? timeout : WAIT_FOR_REFRESH);
      while (running && Clock.now() < deadline) {
        NANOSECONDS.timedWait(this, deadline - Clock.now());
      }
      if (known.isEmpty()) {
        throw failure != null ? failure : new SocketTimeoutException();
      }
      List<InetAddress> ordered = new ArrayList<>(known);
      ordered.sort(Comparator.comparingLong(ip -> failedAt.getOrDefault(ip, 0L)));
      return ordered;
    }

    synchronized void demote(InetAddress ip) {
      failedAt.put(ip, Clock.now());
    }

    synchronized void refresh() {
      if (!running) {
        workers.start("resolver", this::lookUp);
        running = true;
      }
    }

    private void lookUp() {
      List<InetAddress> found = List.of();
      UnknownHostException error = null;
      try {
        found = List.of(lookup.addressesOf(host));
      } catch (UnknownHostException e) {
        error = e;
      } finally {
        finish(found, error);
      }
    }

    private synchronized void finish(
        List<InetAddress> found, @Nullable UnknownHostException error) {
      running = false;
      failure = error;
      if (!found.isEmpty()) {
        known = found;
        failedAt.keySet().retainAll(found);
      }
      notifyAll();
    }
  }
}
