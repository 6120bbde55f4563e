package holdfast.internal.session;

import holdfast.InvalidException;
import holdfast.internal.Clock;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.Method;
import holdfast.internal.rpc.RpcException;
import java.util.Optional;
import java.util.stream.Stream;

/** Asks the service about the grants before and after one. Each answer takes a call. */
public final class GrantHistory {
  private static final int PAUSES_AFTER_FAILURE = 10;

  private final Sessions client;
  private final Hold hold;
  private volatile long retryAt = Clock.now();

  GrantHistory(Sessions client, Hold hold) {
    this.client = client;
    this.hold = hold;
  }

  /** Returns whether the lock was granted again, or nothing if the service cannot tell. */
  public Optional<Boolean> hasSuccessor() {
    return inspect().flatMap(inspection -> findSuccessor(inspection, hold.tokenNumber, keepsAll()));
  }

  /** Returns whether the service says that it no longer has the grant. */
  public boolean hasEnded() {
    return inspect().filter(found -> !lists(holders(found), hold.tokenNumber)).isPresent();
  }

  /**
   * Judges an answer to InspectLock. That it shows no successor proves nothing by itself: a server
   * forgets old events, and the engine records no short hold.
   *
   * @param keepsAll whether a service that lists the grant's end also shows every later grant
   */
  static Optional<Boolean> findSuccessor(Json inspection, long own, boolean keepsAll) {
    long lastNumber = inspection.number("lastNumber"); // only on the engine, and then exact
    Stream<Json> grants = Stream.concat(holders(inspection), endings(inspection));
    if (lastNumber > own || grants.anyMatch(other -> other.number("tokenNumber") > own)) {
      return Optional.of(true);
    }
    boolean isComplete =
        lastNumber != 0
            || lists(holders(inspection), own)
            || (keepsAll && lists(endings(inspection), own));
    return isComplete ? Optional.of(false) : Optional.empty();
  }

  /** The engine notes a job's number as the lock's last one before it makes another grant. */
  private boolean keepsAll() {
    return !client.onEngine || hold.want.purpose() == Want.Purpose.ENGINE_JOB;
  }

  /**
   * Returns whether the previous holder is known to have lost the lock, or on the engine may have.
   * A client that gives up a grant at its time limit reports that as a failure.
   */
  public boolean followsLoss() {
    if (client.onEngine) {
      return hasHistory(); // the database records no such report, and a failover can lose a grant
    }
    return inspect()
        .flatMap(inspection -> endings(inspection).findFirst())
        .filter(latest -> !latest.text("cause").equals("released") || latest.flag("failed"))
        .isPresent();
  }

  private static boolean lists(Stream<Json> grants, long tokenNumber) {
    return grants.anyMatch(grant -> grant.number("tokenNumber") == tokenNumber);
  }

  private static Stream<Json> holders(Json inspection) {
    return inspection.object("lock").objects("holders").stream();
  }

  private static Stream<Json> endings(Json inspection) {
    return inspection.objects("ended").stream().map(ended -> ended.object("event"));
  }

  /**
   * The permits of a semaphore do not succeed each other. On the engine, each reader takes a
   * number, and so would look like a successor.
   */
  private boolean hasHistory() {
    return hold.want.options().getLimit() <= 1
        && !(client.onEngine && hold.want.options().isShared());
  }

  private Optional<Json> inspect() {
    // An outage must not delay every call.
    if (!hasHistory() || Clock.now() < retryAt) {
      return Optional.empty();
    }
    String request = "{\"lock\":" + Json.quote(hold.want.name()) + "}";
    long deadline = Clock.now() + client.settings.patience();
    // The caller's thread asks, or many jobs that start together would each need another thread.
    boolean interrupted = Thread.interrupted();
    try {
      Sessions.Query query =
          _ -> client.search(Method.INSPECT_LOCK, request, () -> Clock.now() > deadline);
      // The engine's connection is shared, so a caller that stalls must not have it.
      Json inspection = client.onEngine ? client.query(query) : query.run(() -> false);
      return Optional.of(inspection).filter(answer -> answer.has("lock"));
    } catch (RpcException e) {
      retryAt = Clock.now() + PAUSES_AFTER_FAILURE * client.settings.patience();
      return Optional.empty();
    } catch (InterruptedException e) {
      interrupted = true;
      return Optional.empty();
    } catch (InvalidException e) {
      return Optional.empty(); // the client is closed
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}
