import holdfast.HoldfastClient;
import holdfast.LockOptions;

/**
 * Holds one lock throughout, and takes another whenever the file of the next step appears.
 *
 * <p>Arguments: {@code JDBC_URL FOLDER STEP...}
 */
void main(String[] arguments) throws Exception {
  var wait = LockOptions.waitAtMost(Duration.ofMinutes(5));
  try (var client = HoldfastClient.builder().engine(arguments[0]).ttl(Duration.ofMinutes(5)).build();
      var kept = client.acquire("kept", wait)) {
    long previous = 0;
    for (String step : List.of(arguments).subList(2, arguments.length)) {
      while (!Files.exists(Path.of(arguments[1], step))) {
        Thread.sleep(20);
      }
      try (var grant = client.acquire("job", wait)) {
        IO.println(step + ": granted");
        if (grant.tokenNumber() <= previous) {
          throw new AssertionError(grant.tokenNumber() + " follows " + previous);
        }
        previous = grant.tokenNumber();
      }
      kept.check();
      IO.println(step + ": kept by " + client.inspect("kept").holders().size());
    }
  }
}
