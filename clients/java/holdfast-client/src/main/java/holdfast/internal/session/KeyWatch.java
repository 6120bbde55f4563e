package holdfast.internal.session;

import holdfast.ClosedException;
import holdfast.Run;
import holdfast.internal.Outcome;
import org.jspecify.annotations.Nullable;

/**
 * The one call of a client that asks PostgreSQL about a key, while its duplicates wait here. Each
 * request costs a transaction, so thousands of duplicates would otherwise delay every other call.
 */
final class KeyWatch {
  record Subject(String lock, String key) {}

  /** How the asking call has ended. */
  sealed interface End {}

  /** The key's run has failed, or is lost. */
  record Refused(ClosedException error) implements End {}

  enum Ended implements End {
    /** The key's run has succeeded. */
    SUCCEEDED,
    /** The call has got the lock or stopped waiting, so a duplicate takes its place. */
    LEFT,
    /** The call has met an error. Taking turns would add up the duplicates' waits for theirs. */
    FAILED
  }

  final Outcome<End> end = new Outcome<>();

  /** The run that the call awaits, once it has found one. */
  volatile @Nullable Run running;
}
