package holdfast.internal.engine;

import holdfast.internal.rpc.Json;
import org.jspecify.annotations.Nullable;

/** An acquire, until it has been refused, cancelled or released. Keepalives read it too. */
final class Claim {
  enum State {
    /** The client has not been told of a grant, although the database may have made one. */
    ASKING,
    HELD,
    /** A release has been sent, and may have taken effect. */
    RELEASING
  }

  /** What the database keeps beside the request. */
  enum Extra {
    NONE,
    /** The run of a key. */
    RUN,
    /** The session that keeps the lock for ShedLock's lockAtLeastFor. */
    MINIMUM
  }

  /** The name that the database has for the request: its lane, a dot, and its number there. */
  final String request;

  /** Identifies the grant in this client, even before the database has given it a number. */
  final long id;

  final String lock;
  volatile State state = State.ASKING;
  volatile Extra extra;

  // The grant's number in the database, and its token. Readers share a token, but not a number.
  volatile long number;
  volatile String token = "";

  /** Why the grant is revoked. The database lists that for only one TTL. */
  volatile @Nullable Json revocation;

  Claim(String request, long id, String lock, Extra extra) {
    this.request = request;
    this.id = id;
    this.lock = lock;
    this.extra = extra;
  }
}
