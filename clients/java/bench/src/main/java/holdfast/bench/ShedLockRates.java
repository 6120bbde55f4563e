package holdfast.bench;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.HoldfastClient;
import holdfast.shedlock.HoldfastLockProvider;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** The program of bench/shedlock. It takes the JDBC URL of an empty database. */
public final class ShedLockRates {
  private static final int ROUNDS = 10;
  private static final Duration ROUND = Duration.ofSeconds(1);
  private static final int WARM_UP_ROUNDS = 10;

  private ShedLockRates() {}

  /** Prints the rates of both providers, with one thread and with 64. */
  public static void main(String[] arguments) throws Exception {
    try (HikariDataSource pool = new HikariDataSource();
        HoldfastClient client = HoldfastClient.builder().engine(arguments[0]).build()) {
      pool.setJdbcUrl(arguments[0]);
      JdbcTemplate jdbc = new JdbcTemplate(pool);
      jdbc.execute(
          """
          CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL,
            locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL)""");
      var settings = JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc);
      LockProvider control = new JdbcTemplateLockProvider(settings.usingDbTime().build());
      LockProvider engine = new HoldfastLockProvider(client);
      for (int i = 0; i < WARM_UP_ROUNDS; i++) {
        rate(control, 4);
        rate(engine, 4);
      }
      System.out.println("| Threads | ShedLock's pairs/s | Holdfast's pairs/s | Ratio | Range |");
      System.out.println("|--:|--:|--:|--:|--:|");
      compare(control, engine, 1);
      compare(control, engine, 64);
    }
  }

  private record Round(double theirs, double ours) {}

  private static void compare(LockProvider control, LockProvider engine, int threads)
      throws Exception {
    Round[] measured = new Round[ROUNDS];
    for (int i = 0; i < ROUNDS; i++) {
      measured[i] = new Round(rate(control, threads), rate(engine, threads));
    }
    List<Round> rounds = List.of(measured);
    double[] ratios = rounds.stream().mapToDouble(r -> r.ours() / r.theirs()).sorted().toArray();
    System.out.printf(
        "| %d | %,.0f | %,.0f | %.2f | %.2f to %.2f |%n",
        threads,
        median(rounds.stream().mapToDouble(Round::theirs).sorted().toArray()),
        median(rounds.stream().mapToDouble(Round::ours).sorted().toArray()),
        median(ratios),
        ratios[0],
        ratios[ROUNDS - 1]);
  }

  private static double median(double[] sorted) {
    return (sorted[(sorted.length - 1) / 2] + sorted[sorted.length / 2]) / 2;
  }

  /** Each thread takes and releases a lock of its own. */
  private static double rate(LockProvider provider, int threads) throws Exception {
    long start = System.nanoTime();
    long end = start + ROUND.toNanos();
    List<Callable<Long>> loops =
        IntStream.range(0, threads)
            .<Callable<Long>>mapToObj(i -> () -> loop(provider, "job-" + i, end))
            .toList();
    long pairs = 0;
    try (var executor = Executors.newFixedThreadPool(threads)) {
      for (Future<Long> result : executor.invokeAll(loops)) {
        pairs += result.get();
      }
    }
    return pairs * 1e9 / (System.nanoTime() - start);
  }

  private static long loop(LockProvider provider, String name, long end) {
    long pairs = 0;
    while (System.nanoTime() - end < 0) {
      var lock =
          provider.lock(
              new LockConfiguration(Instant.now(), name, Duration.ofMinutes(10), Duration.ZERO));
      if (lock.isPresent()) {
        lock.get().unlock();
        pairs++;
      }
    }
    return pairs;
  }
}
