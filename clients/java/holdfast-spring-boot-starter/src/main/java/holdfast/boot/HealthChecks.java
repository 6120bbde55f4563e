package holdfast.boot;

import holdfast.DeniedException;
import holdfast.HoldfastClient;
import holdfast.internal.DefaultClient;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.context.event.ApplicationStartedEvent;
import org.springframework.context.ApplicationListener;

/** Checks the service and the gates on other threads, so that an outage cannot delay a probe. */
final class HealthChecks implements ApplicationListener<ApplicationStartedEvent> {
  private static final Duration PATIENCE = Duration.ofMillis(500);

  private final Check service;
  private final Check gates;
  private final boolean legacy;

  record Report(String status, Map<String, String> details) {}

  HealthChecks(
      HoldfastProperties properties,
      ObjectProvider<HoldfastClient> clients,
      ObjectProvider<FencingPostProcessor> processors) {
    legacy = properties.legacy().contains(HoldfastProperties.Legacy.HEALTH);
    service =
        new Check(
            () -> {
              for (HoldfastClient client : clients) {
                requireQuorum(client);
              }
              return "";
            });
    gates =
        new Check(
            () -> {
              FencingPostProcessor processor = processors.getIfAvailable();
              return processor == null ? "" : String.join("; ", processor.gate().findProblems());
            });
  }

  /** The migrations have run by now. The check logs what it finds. */
  @Override
  public void onApplicationEvent(ApplicationStartedEvent event) {
    gates.start().await(PATIENCE);
  }

  Report report() {
    Attempt ofService = service.start();
    Attempt ofGates = gates.start();
    Map<String, String> details = new LinkedHashMap<>();
    details.put(
        "error",
        ofService
            .await(legacy ? Duration.ofMinutes(1) : PATIENCE)
            .orElse("the lock service has not answered in time"));
    details.put("fencing", ofGates.await(PATIENCE).orElse(gates.latest));
    details.values().removeIf(String::isEmpty);
    if (legacy && details.containsKey("error")) {
      return new Report("DOWN", details);
    }
    // Boot leaves a status that it does not know out of the application's own.
    return new Report(details.isEmpty() ? "UP" : "DEGRADED", details);
  }

  private static void requireQuorum(HoldfastClient client) throws InterruptedException {
    try {
      client.inspect("holdfast/health"); // a read needs a quorum, and writes nothing
    } catch (DeniedException e) {
      if (!(client instanceof DefaultClient own)) {
        throw e;
      }
      own.sessions().checkSession(); // the policy may hide that name from valid credentials
    }
  }

  /** Runs at most one attempt at a time. Its result is a problem, or "". */
  private static final class Check {
    private final Callable<String> work;
    private @Nullable Attempt attempt;
    private volatile String latest = "";

    Check(Callable<String> work) {
      this.work = work;
    }

    synchronized Attempt start() {
      if (attempt == null || attempt.task().isDone()) {
        attempt =
            new Attempt(
                new FutureTask<>(
                    () -> {
                      latest = work.call();
                      return latest;
                    }),
                System.nanoTime());
        Thread thread = new Thread(attempt.task(), "holdfast-health");
        thread.setDaemon(true);
        thread.start();
      }
      return attempt;
    }
  }

  private record Attempt(FutureTask<String> task, long startNanos) {
    Optional<String> await(Duration sinceStart) {
      try {
        return Optional.of(
            task.get(startNanos + sinceStart.toNanos() - System.nanoTime(), TimeUnit.NANOSECONDS));
      } catch (ExecutionException e) {
        return Optional.of(String.valueOf(e.getCause()));
      } catch (TimeoutException e) {
        return Optional.empty();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        return Optional.empty();
      }
    }
  }
}
