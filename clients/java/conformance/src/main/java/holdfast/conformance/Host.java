package holdfast.conformance;

import holdfast.Gate;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.LockSet;
import holdfast.internal.rpc.Json;
import java.time.Duration;
import java.util.List;

/** One client and its gates, among the {@link Hosts} of a process. */
final class Host {
  private final long id;
  private final HoldfastClient client;
  private final List<String> locks;
  private final List<Gate> gates;

  Host(Json command, List<Gate> gates) {
    this.id = command.number("id");
    this.locks = command.texts("locks");
    this.gates = gates;
    this.client =
        HoldfastClient.builder()
            .servers(command.text("servers").split(",", -1))
            .ttl(Duration.ofMillis(command.number("ttlMs")))
            .label(command.text("label"))
            .build();
  }

  void call(Json command) {
    new Event("calling", id).emit();
    try {
      boolean ran = run(command.text("call"), Duration.ofMillis(command.number("waitMs")));
      new Event(ran ? "returned" : "skipped", id).emit();
    } catch (InterruptedException | RuntimeException e) {
      new Event("returned", id).error(e).emit();
    }
  }

  /** Returns false if the call has skipped its work. */
  private boolean run(String call, Duration wait) throws InterruptedException {
    String lock = locks.get(0);
    LockOptions limit = wait.isZero() ? LockOptions.defaults() : LockOptions.waitAtMost(wait);
    LockOptions options = limit.arm(gates);
    switch (call) {
      case "job" -> {
        return client.runOnceFor(lock, "monday", options.skipRunning(), grant -> work());
      }
      case "election" -> client.campaign(lock, LockOptions.defaults().arm(gates), grant -> work());
      case "once-per" ->
          client.runWithLock(lock, options.oncePer(Duration.ofHours(1)), grant -> work());
      case "set" -> {
        try (LockSet set = client.acquireAll(locks, options)) {
          work();
        }
      }
      default -> client.runWithLock(lock, options, grant -> work());
    }
    return true;
  }

  private void work() {
    new Event("worked", id).emit();
  }
}
