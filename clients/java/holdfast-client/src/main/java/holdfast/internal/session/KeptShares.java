package holdfast.internal.session;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.jspecify.annotations.Nullable;

/**
 * The shared locks that one of a framework's transactions keeps. Otherwise the next exclusive
 * holder would read the rows from before the commit.
 *
 * <p>A thread can have several transactions, of which all but the last are suspended. It must never
 * wait for a share of any of them, so it finds all those.
 */
public final class KeptShares {
  // Half of what a session can hold, so that the client's other threads go on.
  private static final int MAX_LOCKS = 5000;
  private static final ThreadLocal<@Nullable List<KeptShares>> OPEN = new ThreadLocal<>();

  private final List<KeptShares> ofThread;
  private final Map<Key, Share> shares = new ConcurrentHashMap<>();

  private record Key(Sessions client, String lock) {}

  private KeptShares(List<KeptShares> ofThread) {
    this.ofThread = ofThread;
  }

  /** Begins to keep locks for this thread's transaction. The caller must call {@link #end}. */
  public static KeptShares begin() {
    List<KeptShares> open = OPEN.get();
    if (open == null) {
      open = new CopyOnWriteArrayList<>();
      OPEN.set(open);
    }
    KeptShares transaction = new KeptShares(open);
    open.add(transaction);
    return transaction;
  }

  /** Throws if a lock was lost, so that the transaction does not commit. */
  public void checkNotLost() {
    shares.values().forEach(share -> share.hold.checkNotLost());
  }

  /** Releases the locks that no grant is using. Any thread may call it, and more than once. */
  public void end() {
    ofThread.remove(this);
    List<Share> released = shares.values().stream().filter(Share::end).toList();
    shares.clear();
    AbstractHeld.awaitFreed(released.stream().map(share -> share.hold).toList());
  }

  /** Returns whether one of this thread's transactions keeps a lock. */
  static boolean keepsAny() {
    return open().stream().anyMatch(transaction -> !transaction.shares.isEmpty());
  }

  /** Returns the share of a lock that one of this thread's transactions keeps, or null. */
  static @Nullable Share find(Sessions client, String lock) {
    for (KeptShares transaction : open()) {
      Share share = transaction.shares.get(new Key(client, lock));
      if (share != null) {
        return share;
      }
    }
    return null;
  }

  /** Releases this thread's idle share of a lock, for which its own request would wait. */
  static void giveUp(Sessions client, String lock) {
    Share share = find(client, lock);
    if (share == null || !share.isIdle()) {
      return;
    }
    share.hold.checkNotLost(); // the commit would no longer notice a loss
    open().forEach(transaction -> transaction.shares.remove(new Key(client, lock)));
    if (share.end()) {
      AbstractHeld.awaitFreed(List.of(share.hold));
    }
  }

  /** Keeps a new grant's lock, unless there is no room, or the thread already keeps a share. */
  void keep(Sessions client, DefaultGrant grant) {
    if (ofThread.contains(this)
        && shares.size() < MAX_LOCKS
        && find(client, grant.name()) == null) {
      Share share = new Share(client, grant.hold);
      grant.loan = share.lend();
      shares.put(new Key(client, grant.name()), share);
    }
  }

  private static List<KeptShares> open() {
    List<KeptShares> open = OPEN.get();
    return open == null ? List.of() : open;
  }
}
