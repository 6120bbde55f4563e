package holdfast.boot;

import static java.lang.System.Logger.Level.DEBUG;
import static java.lang.System.Logger.Level.WARNING;

import holdfast.HoldfastClient;
import holdfast.HoldfastException;
import holdfast.internal.Checks;
import holdfast.internal.DefaultClient;
import holdfast.internal.config.Settings;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Warns when a job is skipped for a client whose label names another application. */
final class NameConflicts {
  private static final int MAX_LOCKS = 1000;
  private static final Duration INTERVAL = Duration.ofMinutes(1);

  private final HoldfastClient client;
  private final Map<String, Long> checkedAt = new ConcurrentHashMap<>();
  private final Set<String> warned = ConcurrentHashMap.newKeySet();

  NameConflicts(HoldfastClient client) {
    this.client = client;
  }

  void check(String lock) {
    if (!(client instanceof DefaultClient own) || !isDue(lock)) {
      return;
    }
    try {
      Json state = own.sessions().getLock(lock).object("lock");
      List<Json> users = new ArrayList<>(state.objects("holders"));
      users.add(state.object("closedBy"));
      // Nodes of release 0.5.0 have the program's name as their label.
      List<String> known =
          List.of("", application(own.label()), application(Settings.programName()));
      for (Json user : users) {
        String label = user.text("label");
        if (!known.contains(application(label)) && warned.add(lock)) {
          System.getLogger("holdfast")
              .log(
                  WARNING,
                  "a job was skipped because "
                      + Checks.quote(label)
                      + " holds or has closed lock "
                      + Checks.quote(lock)
                      + ": if that is another application, give each its own holdfast.shedlock.prefix");
        }
      }
    } catch (RpcException | HoldfastException e) {
      System.getLogger("holdfast").log(DEBUG, "could not read who has a lock", e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  /** Most skips are ordinary, and must not double the requests to the service. */
  private boolean isDue(String lock) {
    long now = System.nanoTime();
    checkedAt.values().removeIf(time -> now - time > INTERVAL.toNanos());
    return !warned.contains(lock)
        && checkedAt.size() + warned.size() < MAX_LOCKS
        && checkedAt.putIfAbsent(lock, now) == null;
  }

  /** Removes the process ID, and the version of a jar. */
  private static String application(String label) {
    return label.replaceFirst("(-\\d.*\\.jar)?\\[\\d+]$", "");
  }
}
