package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import java.net.InetAddress;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/**
 * One period in which a server gets the calls. A failure starts a new route, so that no older
 * connection, which may lead to a frozen server, is used again without a check.
 */
final class Route {
  final Address address;

  /** Whether only the service has named the address, and it has never been reached. */
  final boolean doubtful;

  /** Whether some call is checking that the server still answers. */
  final AtomicBoolean probing = new AtomicBoolean();

  /** Which of the name's IP addresses is in use. */
  volatile @Nullable InetAddress ip;

  /** When the server last answered a call. */
  volatile long heardAt;

  /** Whether the server has stopped answering, so that all calls to it must be sent elsewhere. */
  volatile boolean silent;

  /** Whether a keepalive has gone unanswered, so that an idle stream should be probed. */
  volatile boolean suspect;

  /** Whether the server's latest status named no leader. */
  volatile boolean leaderless;

  Route(Address address, boolean doubtful) {
    this.address = address;
    this.doubtful = doubtful;
  }

  boolean wasHeardWithin(long nanos) {
    return heardAt != 0 && Clock.now() - heardAt < nanos;
  }
}
