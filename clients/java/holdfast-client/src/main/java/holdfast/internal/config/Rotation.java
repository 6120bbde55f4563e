package holdfast.internal.config;

import holdfast.InvalidException;
import holdfast.internal.Clock;
import java.util.Objects;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * Chooses between the credentials in use and newer ones from the files.
 *
 * <p>New credentials replace the old ones only when a server has accepted them, so a file that is
 * wrong, or ahead of the server's policy, costs no lock. Files are parsed only when they change.
 */
public final class Rotation {
  private static final long REREAD_INTERVAL = Clock.SECOND;
  private static final long RETRY_INTERVAL = 10 * Clock.SECOND;

  private final CredentialFiles files;
  private final Consumer<String> warn;
  private Credentials accepted;
  private Credentials newest;
  private CredentialFiles.Contents lastRead;
  private long rereadAt;
  private long retryAt;
  private @Nullable String reported;

  /**
   * Loads the files.
   *
   * @throws InvalidException if they cannot be used
   */
  public Rotation(CredentialFiles files, Consumer<String> warn) {
    this.files = files;
    this.warn = warn;
    lastRead = files.read();
    accepted = files.parse(lastRead);
    newest = accepted;
  }

  /** Returns the credentials for the next call. */
  public synchronized Credentials preferred() {
    if (Clock.now() >= rereadAt) {
      reread();
    }
    return Clock.now() >= retryAt ? newest : accepted;
  }

  /** Records that a server has accepted the credentials. */
  public synchronized void succeeded(Credentials used) {
    if (used == newest) {
      accepted = used;
    }
  }

  /** Returns whether a server has accepted a certificate that has replaced this one. */
  public synchronized boolean hasReplacedCertificate(Credentials used) {
    return accepted == newest && !accepted.contents.cert().equals(used.contents.cert());
  }

  /** Records a failure, so that the next call uses the other credentials. */
  public synchronized void failed(Credentials used) {
    retryAt = used == newest ? Clock.now() + RETRY_INTERVAL : 0;
  }

  /** Returns other credentials to try at once after a rejection, or null. */
  public synchronized @Nullable Credentials alternative(Credentials used) {
    reread();
    if (newest != used) {
      return newest;
    }
    return accepted != used ? accepted : null;
  }

  private void reread() {
    rereadAt = Clock.now() + REREAD_INTERVAL;
    CredentialFiles.Contents previous = lastRead;
    try {
      CredentialFiles.Contents contents = files.read();
      if (!contents.equals(lastRead)) {
        lastRead = contents;
        newest = contents.equals(accepted.contents) ? accepted : files.parse(contents);
        retryAt = 0;
      }
      reported = null;
    } catch (InvalidException e) {
      if (!Objects.equals(e.getMessage(), reported)) {
        reported = e.getMessage();
        warn.accept(reported + "; the previous credentials stay in use");
      }
    } catch (Error e) {
      lastRead = previous; // so that the files are parsed again
      throw e;
    }
  }
}
