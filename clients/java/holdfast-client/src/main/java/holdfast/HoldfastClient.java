package holdfast;

import static java.util.Objects.requireNonNull;

import holdfast.internal.DefaultClient;
import holdfast.internal.config.Settings;
import holdfast.internal.engine.Login;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.locks.Lock;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * A client of a Holdfast server, or of the locks in a PostgreSQL database. Create one for the
 * process, and share it between threads.
 *
 * <pre>{@code
 * var client = HoldfastClient.fromEnvironment();
 * try (Grant grant = client.acquire("invoices", LockOptions.waitAtMost(Duration.ofSeconds(30)))) {
 *   System.out.println("holding " + grant.token());
 * }
 * }</pre>
 *
 * <p>The client connects on first use, and renews its locks on daemon threads. It installs no
 * shutdown hook, so locks that are held when the process exits expire after the TTL.
 *
 * <p>A call that is interrupted leaves nothing held or queued. Every call that asks the service may
 * throw {@link UnavailableException}, {@link DeniedException} or {@link LimitException}.
 */
public interface HoldfastClient extends AutoCloseable {
  /**
   * Returns a client with the settings of the {@code HOLDFAST_*} environment variables.
   *
   * @throws InvalidException if a setting or a credential file is wrong
   */
  static HoldfastClient fromEnvironment() {
    return builder().build();
  }

  /** Returns a builder. Settings that it is not given come from the environment. */
  static Builder builder() {
    return new Builder();
  }

  /** Waits for a lock for as long as it takes. The caller must close the grant. */
  default Grant acquire(String name) throws InterruptedException {
    return acquire(name, LockOptions.defaults());
  }

  /**
   * Acquires a lock, and arms the options' gates on this thread. The caller must close the grant.
   *
   * <p>Grants are not reentrant: a thread that asks again waits like any other.
   *
   * @throws BusyException if the lock was not granted within the wait
   * @throws ClosedException if a period or a lock-delay closes the lock
   * @throws InvalidException with {@code onceFor} or {@code retryFailed}, because a release cannot
   *     tell whether the work has succeeded
   */
  Grant acquire(String name, LockOptions options) throws InterruptedException;

  /** Acquires a lock without waiting. The result is empty if the lock is busy or closed. */
  default Optional<Grant> tryAcquire(String name) throws InterruptedException {
    return tryAcquire(name, LockOptions.defaults());
  }

  /**
   * Acquires a lock. The result is empty if the lock is busy or closed; an outage throws. This call
   * waits only if the options have an explicit wait.
   */
  Optional<Grant> tryAcquire(String name, LockOptions options) throws InterruptedException;

  /**
   * Acquires up to 1,000 locks, all or none, in an order that cannot deadlock. The wait covers the
   * whole set, and the other options apply to every member. Duplicates are merged.
   */
  LockSet acquireAll(Collection<String> names, LockOptions options) throws InterruptedException;

  /**
   * Acquires a set whose members have their own options and gates.
   *
   * @param options the wait for the whole set, and the gates and {@code releaseBeforeCommit} of
   *     every member
   */
  LockSet acquireAll(Map<String, LockOptions> members, LockOptions options)
      throws InterruptedException;

  /**
   * Runs the work under a lock, and returns its result. The grant is {@linkplain Grant#current
   * current} meanwhile. If the work throws, the run counts as failed.
   *
   * @throws LockLostException if the work returned, but the lock had been lost
   * @throws HeldByYouException if an enclosing call holds the lock, so that the wait cannot end
   */
  <T extends @Nullable Object, E extends Exception> T withLock(
      String name, LockOptions options, LockedFunction<T, E> work) throws E, InterruptedException;

  /** Like {@link #withLock}, for work without a result. */
  default <E extends Exception> void runWithLock(
      String name, LockOptions options, LockedTask<E> work) throws E, InterruptedException {
    requireNonNull(work, "work");
    withLock(
        name,
        options,
        grant -> {
          work.run(grant);
          return true;
        });
  }

  /**
   * Runs the work unless some client is running it or has run it in this period.
   *
   * @return whether the work ran
   */
  default <E extends Exception> boolean runOnce(String name, Duration period, LockedTask<E> work)
      throws E, InterruptedException {
    return tryWithLock(name, LockOptions.defaults().oncePer(period), work);
  }

  /** Like {@link #runOnceFor(String, String, LockOptions, LockedTask)}, with default options. */
  default <E extends Exception> boolean runOnceFor(String name, String key, LockedTask<E> work)
      throws E, InterruptedException {
    return runOnceFor(name, key, LockOptions.defaults(), work);
  }

  /**
   * Runs the work once for a key, such as a date, among all clients. It returns normally only if
   * that work has succeeded, unless the options ask it to skip a running key.
   *
   * <p>The wait covers other keys, and the outcome of this one. Without an explicit wait, the call
   * waits only for other keys, unless it has {@link LockOptions#retryFailed}. With {@link
   * LockOptions#skipRunning} or a wait of 0, it returns false for a running key.
   *
   * @return true if the work has succeeded here, and false if it has elsewhere
   * @throws ClosedException if the key's run failed or was lost
   * @throws BusyException if the wait has ended, or the key is running and there is no wait
   * @throws HeldByYouException inside the key's own work
   */
  default <E extends Exception> boolean runOnceFor(
      String name, String key, LockOptions options, LockedTask<E> work)
      throws E, InterruptedException {
    return tryWithLock(name, options.onceFor(key), work);
  }

  /**
   * Like {@link #runWithLock}, but skips the work if the lock is busy or closed. It waits only if
   * the options have an explicit wait.
   *
   * <p>With a {@linkplain LockOptions#onceFor key}, it acts as {@link #runOnceFor(String, String,
   * LockOptions, LockedTask)} instead.
   *
   * @return whether the work ran
   */
  <E extends Exception> boolean tryWithLock(String name, LockOptions options, LockedTask<E> work)
      throws E, InterruptedException;

  /**
   * Joins an election, and runs the work whenever this client is the primary. The options' value is
   * published for the length of each term.
   *
   * <p>The work must stop when its grant is lost. The client then campaigns again, as it does after
   * an outage. If the work ends while the grant is held, the client resigns and this call ends in
   * the same way. It also returns when the client is closed.
   */
  <E extends Exception> void campaign(String name, LockOptions options, LockedTask<E> work)
      throws E, InterruptedException;

  /** Returns the holders, the value and the number of waiters of a lock or an election. */
  LockInfo inspect(String name) throws InterruptedException;

  /**
   * Returns a view of a lock that is reentrant for each thread. All views of one name from this
   * client are the same lock. Its grant is {@linkplain Grant#current current} while it is held.
   *
   * <p>After a loss, locking again throws {@link LockLostException}. So does {@code unlock}, which
   * still counts down. Conditions are not supported.
   */
  default Lock asLock(String name, Gate... gates) {
    return asLock(name, LockOptions.defaults().arm(gates));
  }

  /**
   * Like {@link #asLock(String, Gate...)}, with options.
   *
   * @throws InvalidException if they have more than gates and {@code releaseBeforeCommit}
   */
  Lock asLock(String name, LockOptions options);

  /**
   * Waits a bounded time for running work, and reports the remaining grants as lost. Primaries and
   * callers of {@link Held#awaitLoss} are told at once. Calls that are waiting throw {@link
   * InvalidException}.
   *
   * <p>Work that goes on keeps others out until it returns, or the process ends. So do a grant from
   * {@link #acquire}, an open {@link LockSet} and a locked {@link #asLock}, until they are released
   * or garbage-collected. A warning names these locks. The client's threads end with the last lock,
   * and never keep the process alive.
   *
   * <p>Inside the work of {@link #withLock} and its variants it returns at once, and the session
   * ends after that work.
   *
   * @see Builder#closeTimeout
   */
  @Override
  void close();

  /** Collects a client's settings. */
  final class Builder {
    private @Nullable String servers;
    private @Nullable Login engine;
    private Duration ttl = Duration.ofSeconds(15);
    private Duration closeTimeout = Duration.ofSeconds(10);
    private @Nullable String label;
    private @Nullable SSLContext sslContext;
    private @Nullable Path authTokenFile;
    private Map<String, String> environment = System.getenv();

    private Builder() {}

    /**
     * Sets the addresses, as {@code host:port}. An entry may hold several, separated by commas. The
     * default is {@code HOLDFAST_SERVER}, or else {@code 127.0.0.1:7433} unless {@code
     * HOLDFAST_ENGINE} is set.
     */
    public Builder servers(String... servers) {
      return servers(List.of(servers));
    }

    /** Sets the addresses from a collection. */
    public Builder servers(Collection<String> servers) {
      this.servers = String.join(",", List.copyOf(servers));
      return this;
    }

    /** Like {@link #engine(String, Supplier)}, for a URL that has the whole login. */
    public Builder engine(String jdbcUrl) {
      return engine(jdbcUrl, Properties::new);
    }

    /**
     * Keeps the locks in a PostgreSQL database, instead of on a server. The client opens at most
     * three connections with PostgreSQL's JDBC driver, and ignores the {@code HOLDFAST_*}
     * variables.
     *
     * @param jdbcUrl starts with {@code jdbc:postgresql:}
     * @param properties returns the driver's properties, such as {@code user} and {@code password}.
     *     It is called for each login, so the password may change. Give any network call in it a
     *     timeout.
     * @throws InvalidException if the URL is not PostgreSQL's, or its driver is missing
     */
    public Builder engine(String jdbcUrl, Supplier<Properties> properties) {
      engine =
          new Login(requireNonNull(jdbcUrl, "jdbcUrl"), requireNonNull(properties, "properties"));
      return this;
    }

    /** Sets how long locks outlive the last contact with this process. The default is 15 s. */
    public Builder ttl(Duration ttl) {
      this.ttl = requireNonNull(ttl, "ttl");
      return this;
    }

    /**
     * Sets how long {@code close} waits for the release of held locks. The default is 10 s. With
     * zero, it frees even the locks of running work.
     */
    public Builder closeTimeout(Duration closeTimeout) {
      this.closeTimeout = requireNonNull(closeTimeout, "closeTimeout");
      return this;
    }

    /** Describes this holder to others. The default is the program's name and process ID. */
    public Builder label(String label) {
      this.label = requireNonNull(label, "label");
      return this;
    }

    /**
     * Turns TLS on, in place of {@code HOLDFAST_CA}, {@code HOLDFAST_CERT} and {@code
     * HOLDFAST_KEY}.
     */
    public Builder sslContext(SSLContext sslContext) {
      this.sslContext = requireNonNull(sslContext, "sslContext");
      return this;
    }

    /**
     * Names a file with a bearer token, which is sent only over TLS or loopback. The default is
     * {@code HOLDFAST_AUTH_TOKEN_FILE}.
     */
    public Builder authTokenFile(Path authTokenFile) {
      this.authTokenFile = requireNonNull(authTokenFile, "authTokenFile");
      return this;
    }

    /** Reads the {@code HOLDFAST_*} variables from this map instead of the environment. */
    public Builder environment(Map<String, String> environment) {
      this.environment = Map.copyOf(environment);
      return this;
    }

    /**
     * Checks the settings and reads the credential files. It makes no connection.
     *
     * @throws InvalidException if a setting or a credential file is wrong
     */
    public HoldfastClient build() {
      if (engine != null) {
        return DefaultClient.onEngine(engineSettings(), engine);
      }
      return new DefaultClient(
          Settings.load(environment, servers, ttl, closeTimeout, label, sslContext, authTokenFile));
    }

    private Settings engineSettings() {
      if (servers != null) {
        throw new InvalidException(
            "servers and engine are both set, but they share no locks: remove one of them");
      }
      if (sslContext != null || authTokenFile != null) {
        throw new InvalidException(
            "sslContext and authTokenFile are for a Holdfast server: give the engine its TLS settings and password in the JDBC URL or its properties");
      }
      Map<String, String> others = new HashMap<>(environment);
      others.keySet().removeIf(name -> name.startsWith("HOLDFAST_"));
      return Settings.load(others, null, ttl, closeTimeout, label, null, null);
    }
  }
}
