package holdfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.Holder;
import holdfast.HoldfastClient;
import holdfast.LockInfo;
import holdfast.internal.rpc.Json;
import holdfast.testing.TestService;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/** Reads commands, and runs each acquire on a thread of its own. */
public final class Adapter {
  /** Replaces the servers if HOLDFAST_TEST_DOUBLE is 1. */
  static final TestService DOUBLE = new TestService();

  private final HoldfastClient client;
  private final Map<Long, Request> requests = new HashMap<>();

  private Adapter(HoldfastClient client) {
    this.client = client;
  }

  /** Takes the TTL in milliseconds and the label, or else "hosts" to run {@link Hosts}. */
  public static void main(String[] arguments) throws IOException {
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    if (arguments[0].equals("hosts")) {
      new Hosts().serve(input);
      return;
    }
    Duration ttl = Duration.ofMillis(Long.parseLong(arguments[0]));
    HoldfastClient.Builder builder = HoldfastClient.builder().ttl(ttl).label(arguments[1]);
    String grace = System.getenv().getOrDefault("HOLDFAST_TEST_GRACE_MS", "10000");
    builder.closeTimeout(Duration.ofMillis(Long.parseLong(grace)));
    String engine = System.getenv("HOLDFAST_TEST_JDBC_URL");
    if (engine != null) {
      builder.engine(engine);
    }
    boolean usesDouble = "1".equals(System.getenv("HOLDFAST_TEST_DOUBLE"));
    try (HoldfastClient client = usesDouble ? DOUBLE.client(arguments[1]) : builder.build()) {
      new Adapter(client).serve(input);
    }
  }

  static Thread start(Runnable task) {
    Thread thread = new Thread(task);
    thread.setDaemon(true);
    thread.start();
    return thread;
  }

  private void serve(BufferedReader input) throws IOException {
    new Event("ready", 0).emit();
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      Json command = requireNonNull(Json.parse(line.getBytes(UTF_8)), line);
      if (command.text("op").equals("close")) {
        return;
      }
      dispatch(command, command.number("id"));
    }
  }

  private void dispatch(Json command, long id) {
    switch (command.text("op")) {
      case "acquire", "job", "campaign" -> {
        Request request = new Request(client, command);
        requests.put(id, request);
        request.start();
      }
      case "inspect" -> start(() -> inspect(id, command.text("lock")));
      case "hog" -> {
        Hog.occupyPools(command.number("waitMs"));
        new Event("hogged", id).emit();
      }
      case "shutdown" ->
          start(
              () -> {
                client.close();
                new Event("closed", id).emit();
              });
      default -> requireNonNull(requests.get(id)).accept(command);
    }
  }

  private void inspect(long id, String lock) {
    Event event = new Event("inspected", id);
    try {
      LockInfo info = client.inspect(lock);
      event
          .texts("holders", info.holders().stream().map(Holder::label).toList())
          .texts("tokens", info.holders().stream().map(Holder::token).toList())
          .text("value", info.valueText().orElse(""))
          .literal("waiters", info.waiters());
    } catch (InterruptedException | RuntimeException e) {
      event.error(e);
    }
    event.emit();
  }
}
