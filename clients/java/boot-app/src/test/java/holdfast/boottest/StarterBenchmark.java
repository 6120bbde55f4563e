package holdfast.boottest;

import java.util.Arrays;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;

/** Compares the starter's CPU time with that of ShedLock's JDBC provider: make bench-spring. */
class StarterBenchmark {
  private static final int ROUNDS = 3;

  private record Cpu(long jvm, long database) {
    static Cpu used() {
      long database =
          Bank.NORTH
              .execute("SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()")
              .stream()
              .mapToLong(pid -> millis(Long.parseLong(pid)))
              .sum();
      return new Cpu(millis(ProcessHandle.current().pid()), database);
    }

    private static long millis(long pid) {
      return ProcessHandle.of(pid)
          .flatMap(process -> process.info().totalCpuDuration())
          .map(time -> time.toMillis())
          .orElse(0L);
    }
  }

  @Test
  void measure() {
    compare(
        "10,000 autocommit inserts in a job",
        bank -> {
          var jdbc = new JdbcTemplate(bank.pool("northPool"));
          bank.jobs.interest(
              () -> {
                for (int i = 0; i < 10_000; i++) {
                  Bank.insert(jdbc, "job");
                }
              });
        });
    compare(
        "1,000 web requests that insert a row",
        bank -> {
          for (int i = 0; i < 1_000; i++) {
            bank.request("POST", "/postings");
          }
        });
    compare(
        "500 jobs that insert a row",
        bank -> {
          var jdbc = new JdbcTemplate(bank.pool("northPool"));
          for (int i = 0; i < 500; i++) {
            bank.jobs.interest(() -> Bank.insert(jdbc, "job"));
          }
        });
    for (Bank bank : List.of(Bank.OLD, Bank.NEW)) {
      bank.pool("northPool").setMaximumPoolSize(1);
      bank.pool("northPool").getHikariPoolMXBean().softEvictConnections();
    }
    compare(
        "1,000 inserts of a job, each followed by a request on the same connection",
        StarterBenchmark::shareOneConnection);
  }

  private static void shareOneConnection(Bank bank) {
    var jdbc = new JdbcTemplate(bank.pool("northPool"));
    bank.jobs.interest(
        () -> {
          for (int i = 0; i < 1_000; i++) {
            Bank.insert(jdbc, "job");
            bank.request("POST", "/postings");
          }
        });
  }

  private static void compare(String name, Consumer<Bank> work) {
    List.of(Bank.OLD, Bank.NEW).forEach(work); // warms up
    double[] ratios = new double[ROUNDS];
    for (int i = 0; i < ROUNDS; i++) {
      Cpu control = cost(Bank.OLD, work);
      Cpu starter = cost(Bank.NEW, work);
      ratios[i] =
          (double) (starter.jvm() + starter.database()) / (control.jvm() + control.database());
      System.out.printf("CPU ms: control %s, starter %s%n", control, starter);
    }
    Arrays.sort(ratios);
    System.out.printf("CPU ratio of %s: %.2f%n", name, ratios[ROUNDS / 2]);
  }

  private static Cpu cost(Bank bank, Consumer<Bank> work) {
    Bank.NORTH.execute("TRUNCATE posting");
    Cpu before = Cpu.used();
    work.accept(bank);
    Cpu after = Cpu.used();
    return new Cpu(after.jvm() - before.jvm(), after.database() - before.database());
  }
}
