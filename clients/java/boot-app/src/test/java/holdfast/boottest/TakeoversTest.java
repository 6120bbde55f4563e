package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.boottest.Node.Database;
import java.util.List;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.jdbc.core.JdbcTemplate;

/** Jobs keep writing while another node takes over, and requests share their pool. */
class TakeoversTest {
  private static final int LOCKS = 10;
  private static final int TAKEOVERS = Integer.getInteger("takeovers", 200);
  private static final long PAUSE_NANOS = 5_000_000;

  private final AtomicInteger late = new AtomicInteger();
  private final AtomicInteger requests = new AtomicInteger();
  private final Queue<RuntimeException> failures = new ConcurrentLinkedQueue<>();
  private boolean autoCommit;

  /** How the pool lends its connections. */
  enum Lending {
    AUTOCOMMIT,
    NO_AUTOCOMMIT,
    /** A wrapper begins the transaction of every second connection. */
    PREPARED;

    DataSource create(String url) {
      HikariDataSource pool = Node.hikari(url, LOCKS);
      pool.setAutoCommit(this == AUTOCOMMIT);
      var lent = new AtomicInteger();
      Supplier<String> setUp =
          () -> lent.incrementAndGet() % 2 == 0 ? "SELECT 1 FROM note LIMIT 1" : "";
      return this == PREPARED ? new PreparedConnectionsTest.Preparing(pool, setUp) : pool;
    }
  }

  @ParameterizedTest
  @CsvSource({"POSTGRES, NO_AUTOCOMMIT", "MYSQL, AUTOCOMMIT"})
  void fewTakeoversHarmNobody(Database database, Lending lending) {
    check(database, lending, true, LOCKS);
  }

  @Tag("full")
  @ParameterizedTest
  @CsvSource({
    "POSTGRES, AUTOCOMMIT",
    "POSTGRES, NO_AUTOCOMMIT",
    "POSTGRES, PREPARED",
    "MYSQL, AUTOCOMMIT",
    "MYSQL, NO_AUTOCOMMIT",
    "MYSQL, PREPARED"
  })
  void noWriteIsLateAndNoRequestFails(Database database, Lending lending) {
    check(database, lending, false, LOCKS);
    check(database, lending, true, TAKEOVERS);
  }

  private void check(Database database, Lending lending, boolean holdfast, int takeovers) {
    String url = database.url();
    late.set(0);
    requests.set(0);
    autoCommit = lending == Lending.AUTOCOMMIT;
    Node.run(
        holdfast,
        url,
        () -> lending.create(url),
        UnaryOperator.identity(),
        successor ->
            Node.run(
                holdfast,
                url,
                () -> lending.create(url),
                UnaryOperator.identity(),
                node -> run(node, successor, takeovers)));
    System.out.printf(
        "%s, %s, Holdfast %s: %d takeovers, %d with a late write; %d requests, %d failed%n",
        database, lending, holdfast, takeovers, late.get(), requests.get(), failures.size());
    assertEquals(List.of(), List.copyOf(failures));
    assertEquals(holdfast ? 0 : takeovers, late.get());
  }

  private void run(Node node, Node successor, int takeovers) {
    var done = new AtomicBoolean();
    Runnable client =
        () -> {
          while (!done.get()) {
            request(node);
          }
        };
    var clients = List.of(start(client), start(client), start(client), start(client));
    try {
      IntStream.range(0, LOCKS)
          .mapToObj(
              lock ->
                  start(
                      () ->
                          IntStream.range(0, takeovers / LOCKS)
                              .forEach(
                                  round ->
                                      takeOver(
                                          node,
                                          successor,
                                          node.lock + lock + (node.holdfast ? "" : round),
                                          round))))
          .toList()
          .forEach(CompletableFuture::join);
    } finally {
      done.set(true);
    }
    clients.forEach(CompletableFuture::join);
  }

  private void request(Node node) {
    try {
      requests.incrementAndGet();
      node.transact(() -> node.write("request " + UUID.randomUUID()));
    } catch (RuntimeException e) {
      failures.add(e);
    }
    LockSupport.parkNanos(PAUSE_NANOS);
  }

  /**
   * Even rounds write in autocommit mode, if the pool has it. Every third job pauses, with its
   * connection in the pool.
   */
  private void takeOver(Node node, Node successor, String lock, int round) {
    String run = UUID.randomUUID().toString();
    var seen = new CompletableFuture<Integer>();
    var written = new AtomicInteger();
    Runnable insert = () -> node.write(run + written.incrementAndGet());
    Runnable write = autoCommit && round % 2 == 0 ? insert : () -> node.transact(insert);
    node.job(
        lock,
        () -> {
          write.run();
          Node.overrun();
          var next =
              start(() -> successor.job(lock, () -> seen.complete(count(successor.jdbc, run))));
          node.stale(
              () -> {
                while (round % 3 != 0 && !next.isDone()) {
                  write.run();
                  LockSupport.parkNanos(PAUSE_NANOS);
                }
                next.join();
                write.run();
              });
          next.join();
        });
    if (count(successor.jdbc, run) != seen.join()) {
      late.incrementAndGet();
    }
  }

  private static int count(JdbcTemplate jdbc, String run) {
    return jdbc.queryForObject(
        "SELECT count(*) FROM note WHERE body BETWEEN ? AND ?", Integer.class, run, run + "z");
  }

  private static CompletableFuture<Void> start(Runnable work) {
    return CompletableFuture.runAsync(work, task -> new Thread(task).start());
  }
}
