package holdfast;

import java.lang.management.GarbageCollectorMXBean;
import java.lang.management.ManagementFactory;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.postgresql.ds.PGSimpleDataSource;

/** The programs of {@link ProcessTest}. The arguments are a name, the server and the lock. */
final class Programs {
  private static volatile Object ballast;
  private static String server;
  private static String lock;

  private Programs() {}

  private static final class Node {
    @SuppressWarnings("unused") // only the collector reads it
    Node next;
  }

  public static void main(String[] arguments) throws Exception {
    server = arguments[1];
    lock = arguments[2];
    switch (arguments[0]) {
      case "collect" -> writeAfterACollection(arguments[3]);
      case "exhaust" -> exhaustTheHeap();
      case "clean-up" -> cleanUpInAFullHeap(arguments[3]);
      case "hog" -> occupyTheSharedPools();
      case "close" -> closeUnderLoad();
      case "hook" -> closeInAShutdownHook();
      case "job" -> runAJob();
      default -> ballast = connect(Duration.ofHours(1)).acquire(lock);
    }
  }

  private static HoldfastClient connect(Duration ttl) {
    return HoldfastClient.builder()
        .environment(Map.of("HOLDFAST_SERVER", server))
        .ttl(ttl)
        .closeTimeout(Duration.ZERO)
        .build();
  }

  private static void closeInAShutdownHook() throws Exception {
    System.setErr(System.out);
    var settings = HoldfastClient.builder().environment(Map.of("HOLDFAST_SERVER", server));
    var client = settings.ttl(Duration.ofHours(1)).closeTimeout(Duration.ofMillis(50)).build();
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    try (Grant grant = client.acquire(lock)) {
      System.exit(0); // like SIGTERM, it leaves the block open
    }
  }

  private static void writeAfterACollection(String database) throws Exception {
    PGSimpleDataSource source = new PGSimpleDataSource();
    source.setUrl(database);
    Duration ttl = Duration.ofSeconds(1);
    HoldfastClient client = connect(ttl);
    Grant grant = null;
    String verdict = null;
    int nodes = 1 << 23;
    fillHeap(nodes);
    while (verdict == null) {
      if (grant != null) {
        grant.release();
      }
      try {
        grant = client.acquire(lock);
      } catch (LockLostException | UnavailableException e) {
        continue; // a busy machine can exceed this TTL without any collection
      }
      Duration left = grant.remaining();
      long before = collectionMillis();
      System.gc();
      boolean held = grant.isHeld();
      if (collectionMillis() - before < 2 * ttl.toMillis()) {
        nodes *= 2;
        fillHeap(nodes);
      } else if (left.compareTo(ttl.dividedBy(2)) > 0) {
        verdict = held ? "still held" : "lost";
      }
    }
    ballast = null;
    System.out.println(verdict);
    System.in.readAllBytes(); // until the next holder has armed the gate
    writeLate(source, grant.token());
  }

  /** Unlike the elapsed time, this leaves out delays during which the lease can be renewed. */
  private static long collectionMillis() {
    return ManagementFactory.getGarbageCollectorMXBeans().stream()
        .mapToLong(GarbageCollectorMXBean::getCollectionTime)
        .sum();
  }

  /** Links objects far apart, so that marking them misses the processor's caches. */
  private static void fillHeap(int count) {
    ballast = null;
    Node[] nodes = new Node[count];
    for (int i = 0; i < count; i++) {
      nodes[i] = new Node();
    }
    for (int i = 0; i < count; i++) {
      nodes[i].next = nodes[(i * 1_664_525 + 1_013_904_223) & (count - 1)];
    }
    ballast = nodes[0];
  }

  /** Writes as a program does that checked its grant just before the pause. */
  private static void writeLate(PGSimpleDataSource source, String token) throws SQLException {
    try (Connection connection = source.getConnection();
        Statement write = connection.createStatement();
        PreparedStatement carry =
            connection.prepareStatement("SELECT holdfast.holdfast_carry(?, interval '1 min')")) {
      write.execute("INSERT INTO audit VALUES ('late')");
      System.out.println("without the gate: written");
      connection.setAutoCommit(false);
      carry.setString(1, token);
      try {
        carry.execute();
        write.execute("UPDATE invoice SET note = 'late'");
        connection.commit();
        System.out.println("with the gate: written");
      } catch (SQLException e) {
        System.out.println("with the gate: " + e.getSQLState());
      }
    }
  }

  private static void runAJob() throws Exception {
    try (HoldfastClient client = connect(Duration.ofHours(1))) {
      System.out.println("ran: " + client.runOnceFor(lock, "monday", Grant::check));
    } catch (HeldByYouException e) {
      System.out.println(e.getMessage());
    }
  }

  private static void exhaustTheHeap() throws Exception {
    HoldfastClient client = connect(Renewals.TTL);
    Grant grant = client.acquire(lock);
    Renewals.awaitNext(grant); // one renewal loads its classes
    Thread.sleep(Renewals.TTL.toMillis() / 10);
    keepTheHeapFull(Renewals.TTL.toNanos() / 10); // and the next falls into this time
    ballast = null;
    boolean held = Renewals.awaitNext(grant);
    client.acquire(lock + "/after").close();
    System.out.println("held: " + held);
  }

  private static void keepTheHeapFull(long nanos) {
    long end = System.nanoTime() + nanos;
    for (int size = 1 << 16; size > 1 || System.nanoTime() < end; ) {
      try {
        Object[] block = new Object[size];
        block[0] = ballast;
        ballast = block;
      } catch (OutOfMemoryError e) {
        size = Math.max(size / 4, 1);
      }
    }
  }

  /** A block ends, a wait is interrupted and a grant expires, all while no memory is left. */
  private static void cleanUpInAFullHeap(String route) throws Exception {
    server = route;
    // Printing an error in a full heap can break the JDK's classes for output for good.
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {});
    HoldfastClient client = connect(Duration.ofHours(1));
    Grant anchor = client.acquire(lock + "/anchor");
    Grant expiring = client.acquire(lock + "/expiring");
    CountDownLatch told = new CountDownLatch(1);
    expiring.onLost(loss -> told.countDown());
    Thread waiter = new Thread(new FutureTask<>(() -> client.acquire(lock)));
    waiter.start();
    while (client.inspect(lock).waiters() == 0) {
      Thread.sleep(20);
    }
    long second = Duration.ofSeconds(1).toNanos();
    try {
      client.runWithLock(
          lock + "/block",
          LockOptions.noWait(),
          grant -> {
            expiring.expireAfter(Duration.ofSeconds(1));
            keepTheHeapFull(second);
            waiter.interrupt();
            keepTheHeapFull(second);
          });
    } catch (OutOfMemoryError | LockLostException e) {
      // A block that cannot check its deadline counts as lost, and there may be room to say so.
      keepTheHeapFull(second);
    } finally {
      ballast = null;
      Thread.setDefaultUncaughtExceptionHandler(null);
    }
    boolean called = told.await(60, TimeUnit.SECONDS);
    client.acquire(lock + "/after").close();
    System.out.println("held: " + anchor.isHeld());
    System.out.println("listener: " + called);
    System.out.println("current: " + Grant.allCurrent());
    System.in.readAllBytes();
  }

  private static void occupyTheSharedPools() throws Exception {
    Grant grant = connect(Renewals.TTL).acquire(lock);
    for (int i = 0; i < ForkJoinPool.getCommonPoolParallelism(); i++) {
      ForkJoinPool.commonPool().execute(Programs::block);
    }
    Thread.startVirtualThread(() -> ballast = new Pin());
    Renewals.awaitNext(grant); // this one may have begun while the pools were free
    System.out.println("held: " + Renewals.awaitNext(grant));
  }

  private static void block() {
    while (true) {
      LockSupport.park();
    }
  }

  /** A virtual thread keeps its carrier while it runs a class's initializer. */
  private static final class Pin {
    static {
      block();
    }
  }

  private static void closeUnderLoad() throws Exception {
    HoldfastClient client = connect(Duration.ofHours(1));
    Grant grant = client.acquire(lock);
    grant.expireAfter(Duration.ofHours(1));
    Thread waiter = new Thread(client.asLock(lock)::lock);
    waiter.setUncaughtExceptionHandler((thread, refusal) -> {});
    waiter.start();
    while (client.inspect(lock).waiters() == 0) {
      Thread.sleep(20);
    }
    long start = System.nanoTime();
    client.close();
    // Closing waits two seconds for the threads. On a busy machine, the one that logs the loss
    // can need longer to initialize the JDK's logging.
    if (System.nanoTime() - start >= Duration.ofSeconds(2).toNanos()) {
      for (Thread thread : clientThreads()) {
        thread.join(Duration.ofSeconds(30).toMillis());
      }
    }
    waiter.join();
    System.out.println("threads: " + clientThreads());
  }

  private static List<Thread> clientThreads() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().startsWith("holdfast"))
        .toList();
  }
}
