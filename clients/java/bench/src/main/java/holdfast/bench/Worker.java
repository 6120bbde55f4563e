package holdfast.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.HoldfastClient;
import holdfast.LockOptions;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Acquires and releases locks for the benchmark. See worker.go in bench/clients.
 *
 * <p>Arguments: {@code holdfast|once|redis|zookeeper HOST:PORT LOCK CALLERS}
 */
public final class Worker {
  private Worker() {}

  /** Acquires one lock. Closing the result releases it. */
  interface Mutex {
    AutoCloseable acquire() throws Exception;
  }

  /** Serves the commands on standard input. */
  public static void main(String[] args) throws Exception {
    Function<String, Mutex> mutexNamed = connect(args[0], args[1]);
    List<Mutex> mutexes = new ArrayList<>();
    for (int i = 0; i < Integer.parseInt(args[3]); i++) {
      mutexes.add(mutexNamed.apply(args[2] + "-" + i));
    }
    ExecutorService threads = Executors.newFixedThreadPool(mutexes.size());
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      if (line.equals("hold")) {
        try (AutoCloseable held = mutexes.get(0).acquire()) {
          System.out.println("ok");
          input.readLine();
        }
        System.out.println("ok");
      } else {
        System.out.println(countPairs(threads, mutexes, Double.parseDouble(line)));
      }
    }
    System.exit(0);
  }

  private static Function<String, Mutex> connect(String mode, String address) {
    return switch (mode) {
      case "once" -> runOnce(address);
      case "redis" -> redisson(address);
      case "zookeeper" -> curator(address);
      default -> {
        HoldfastClient client = HoldfastClient.builder().servers(address).build();
        yield name -> () -> client.acquire(name, LockOptions.waitForever());
      }
    };
  }

  /** Runs a whole empty job, with a new key, in the place of each acquire. */
  private static Function<String, Mutex> runOnce(String address) {
    HoldfastClient client = HoldfastClient.builder().servers(address).build();
    AtomicLong keys = new AtomicLong();
    return name ->
        () -> {
          client.runOnceFor(name, Long.toString(keys.incrementAndGet()), _ -> {});
          return () -> {};
        };
  }

  static Function<String, Mutex> redisson(String address) {
    Config config = new Config();
    config.useSingleServer().setAddress("redis://" + address);
    RedissonClient client = Redisson.create(config);
    return name -> {
      RLock lock = client.getLock(name);
      return () -> {
        lock.lock();
        return lock::unlock;
      };
    };
  }

  private static Function<String, Mutex> curator(String address) {
    CuratorFramework client =
        CuratorFrameworkFactory.newClient(address, new ExponentialBackoffRetry(1000, 3));
    client.start();
    return name -> {
      InterProcessMutex mutex = new InterProcessMutex(client, "/" + name);
      return () -> {
        mutex.acquire();
        return mutex::release;
      };
    };
  }

  private static long countPairs(ExecutorService threads, List<Mutex> mutexes, double seconds)
      throws Exception {
    long end = System.nanoTime() + (long) (seconds * 1e9);
    List<Callable<Long>> loops = new ArrayList<>();
    for (Mutex mutex : mutexes) {
      loops.add(() -> loop(mutex, end));
    }
    long pairs = 0;
    for (Future<Long> result : threads.invokeAll(loops)) {
      pairs += result.get();
    }
    return pairs;
  }

  private static long loop(Mutex mutex, long end) throws Exception {
    long pairs = 0;
    while (System.nanoTime() - end < 0) {
      mutex.acquire().close();
      pairs++;
    }
    return pairs;
  }
}
