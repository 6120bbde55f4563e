package holdfast.boottest;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.HoldfastClient;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.testsupport.TestDatabase;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;

/**
 * Compares the engine's rate of locks with that of ShedLock's JDBC provider: make bench-shedlock.
 */
class EngineBenchmark {
  private static final int ROUNDS = 5;
  private static final Duration ROUND = Duration.ofSeconds(2);
  private static final Duration WARM_UP = Duration.ofSeconds(10);

  @Test
  void measure() throws Exception {
    try (TestDatabase database = TestDatabase.create();
        HikariDataSource pool = new HikariDataSource();
        HoldfastClient client = HoldfastClient.builder().engine(database.jdbcUrl()).build()) {
      database.execute(
          "CREATE TABLE shedlock (name text PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by text)");
      pool.setJdbcUrl(database.jdbcUrl());
      var settings =
          JdbcTemplateLockProvider.Configuration.builder()
              .withJdbcTemplate(new JdbcTemplate(pool))
              .usingDbTime();
      LockProvider control = new JdbcTemplateLockProvider(settings.build());
      LockProvider engine = new HoldfastLockProvider(client);
      rate(control, 4, WARM_UP);
      rate(engine, 4, WARM_UP);
      compare(control, engine, 1);
      compare(control, engine, 64);
    }
  }

  private static void compare(LockProvider control, LockProvider engine, int threads)
      throws Exception {
    double[] ratios = new double[ROUNDS];
    for (int i = 0; i < ROUNDS; i++) {
      double theirs = rate(control, threads, ROUND);
      double ours = rate(engine, threads, ROUND);
      ratios[i] = ours / theirs;
      System.out.printf(
          "locks/s with %d threads: ShedLock %.0f, engine %.0f%n", threads, theirs, ours);
    }
    Arrays.sort(ratios);
    System.out.printf("ratio with %d threads: %.2f%n", threads, ratios[ROUNDS / 2]);
  }

  /** Each thread takes and releases a lock of its own. */
  private static double rate(LockProvider provider, int threads, Duration time) throws Exception {
    long start = System.nanoTime();
    List<Callable<Long>> loops =
        IntStream.range(0, threads)
            .<Callable<Long>>mapToObj(i -> () -> loop(provider, "job-" + i, start + time.toNanos()))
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
