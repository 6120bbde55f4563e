package holdfast.testing;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.internal.Checks;
import holdfast.internal.DefaultClient;
import holdfast.internal.config.Settings;
import holdfast.internal.memory.MemoryService;
import java.time.Duration;
import java.util.Map;
import java.util.function.Predicate;

/**
 * A lock service in memory. Its clients are real ones, and contend with each other.
 *
 * <pre>{@code
 * var service = new TestService();
 * try (HoldfastClient client = service.client()) {
 *   Grant grant = client.acquire("import");
 *   service.lose("import");
 *   grant.check(); // throws LockLostException
 * }
 * }</pre>
 *
 * <p>Leases outlast a stop in the debugger, and {@link Grant#sign} is not supported. Each service
 * has its own fence domain, so test real gates with a real server.
 */
public final class TestService {
  private final MemoryService service = new MemoryService();

  /** Creates a service without locks. It opens no port. */
  public TestService() {}

  /** Returns a new client, which ignores the environment. Closing it does not wait for work. */
  public HoldfastClient client() {
    return client("test");
  }

  /** Like {@link #client()}, with the label that others see. */
  public HoldfastClient client(String label) {
    requireNonNull(label, "label");
    var settings =
        Settings.load(Map.of(), null, Duration.ofDays(1), Duration.ZERO, label, null, null);
    return new DefaultClient(settings, service);
  }

  /**
   * Takes a lock from its holders, as {@code holdfast lock revoke --now} does. They know of it when
   * this returns.
   *
   * @throws InvalidException if the lock is not held
   */
  public void lose(String lock) {
    revoke(requireNonNull(lock, "lock"), token -> true);
  }

  /** Like {@link #lose(String)}, for one grant. Shared holders lose their lock together. */
  public void lose(Grant grant) {
    revoke(grant.name(), grant.token()::equals);
  }

  private void revoke(String lock, Predicate<String> tokens) {
    if (!service.revoke(lock, tokens)) {
      throw new InvalidException(
          "lock " + Checks.quote(lock) + " cannot be lost, because it is not held");
    }
  }
}
