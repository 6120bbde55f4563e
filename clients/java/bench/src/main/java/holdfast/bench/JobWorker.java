package holdfast.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.jdbc.PostgresGate;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/**
 * Updates a row under a lock for the benchmark. See jobs.go in bench/clients.
 *
 * <p>Arguments: {@code holdfast|redis|advisory HOST:PORT LOCK DSN}
 */
public final class JobWorker {
  private static final String UPDATE = "UPDATE jobs SET runs = runs + 1 WHERE name = ?";
  private static final String ADVISORY_LOCK = "SELECT pg_advisory_xact_lock(hashtext(?))";

  private final HikariDataSource pool = new HikariDataSource();
  private final String lock;

  private interface Job {
    void run() throws Exception;
  }

  private JobWorker(String lock, URI dsn) {
    this.lock = lock;
    pool.setJdbcUrl("jdbc:postgresql://" + dsn.getHost() + ":" + dsn.getPort() + dsn.getPath());
    pool.setUsername(dsn.getUserInfo());
  }

  /** Serves the commands on standard input. */
  public static void main(String[] args) throws Exception {
    // Redisson's threads would keep a failed worker alive.
    Thread.currentThread()
        .setUncaughtExceptionHandler(
            (thread, error) -> {
              error.printStackTrace();
              System.exit(1);
            });
    JobWorker worker = new JobWorker(args[2], URI.create(args[3]));
    Job job =
        switch (args[0]) {
          case "holdfast" -> worker.fenced(args[1]);
          case "redis" -> worker.underRedisson(args[1]);
          case "advisory" -> () -> worker.transact(ADVISORY_LOCK, UPDATE);
          default -> throw new IllegalArgumentException("unknown mode " + args[0]);
        };
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      long end = System.nanoTime() + (long) (Double.parseDouble(line) * 1e9);
      long jobs = 0;
      while (System.nanoTime() - end < 0) {
        job.run();
        jobs++;
      }
      System.out.println(jobs);
    }
    System.exit(0);
  }

  private Job fenced(String address) {
    HoldfastClient client = HoldfastClient.builder().servers(address).build();
    PostgresGate gate = new PostgresGate(pool);
    return () -> {
      try (Grant grant = client.acquire(lock, LockOptions.waitForever().arm(gate))) {
        gate.transaction(grant, connection -> execute(connection, UPDATE));
      }
    };
  }

  private Job underRedisson(String address) {
    Worker.Mutex mutex = Worker.redisson(address).apply(lock);
    return () -> {
      try (AutoCloseable held = mutex.acquire()) {
        transact(UPDATE);
      }
    };
  }

  private void transact(String... statements) throws SQLException {
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      for (String sql : statements) {
        execute(connection, sql);
      }
      connection.commit();
    }
  }

  private void execute(Connection connection, String sql) throws SQLException {
    try (PreparedStatement statement = connection.prepareStatement(sql)) {
      statement.setString(1, lock);
      statement.execute();
    }
  }
}
