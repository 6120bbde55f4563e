package holdfast.boot;

import holdfast.DeniedException;
import holdfast.HoldfastClient;
import holdfast.internal.DefaultClient;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.context.event.ApplicationStartedEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.core.task.SimpleAsyncTaskExecutor;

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
            legacy ? Duration.ofMinutes(1) : PATIENCE,
            () -> {
              for (HoldfastClient client : clients) {
                requireQuorum(client);
              }
              return "";
            });
    gates =
        new Check(
            PATIENCE,
            () -> {
              FencingPostProcessor processor = processors.getIfAvailable();
              return processor == null ? "" : String.join("; ", processor.gate().findProblems());
            });
  }

  /** The migrations have run by now. The check logs what it finds. */
  @Override
  public void onApplicationEvent(ApplicationStartedEvent event) {
    gates.start("").join();
  }

  Report report() {
    var ofService = service.start("the lock service has not answered in time");
    var ofGates = gates.start(gates.latest());
    Map<String, String> details = new LinkedHashMap<>();
    details.put("error", ofService.join());
    details.put("fencing", ofGates.join());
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
    private final Duration patience;
    private final Callable<String> work;
    private CompletableFuture<String> attempt = CompletableFuture.completedFuture("");
    private CompletableFuture<String> answer = attempt;

    Check(Duration patience, Callable<String> work) {
      this.patience = patience;
      this.work = work;
    }

    synchronized CompletableFuture<String> start(String ifLate) {
      if (attempt.isDone()) {
        var threads = new SimpleAsyncTaskExecutor("holdfast-health-");
        threads.setDaemon(true);
        attempt = threads.submitCompletable(work).exceptionally(String::valueOf);
        answer = attempt.copy().completeOnTimeout(ifLate, patience.toNanos(), TimeUnit.NANOSECONDS);
      }
      return answer;
    }

    synchronized String latest() {
      return attempt.getNow("");
    }
  }
}
