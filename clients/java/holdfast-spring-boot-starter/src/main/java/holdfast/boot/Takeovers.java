package holdfast.boot;

import static java.lang.System.Logger.Level.DEBUG;

import holdfast.Grant;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.FencedSource;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/**
 * Stops a holder that has lost its lock in every database, even in those that its successor never
 * uses. It creates no bean, starts no pool, and never fails the job.
 */
final class Takeovers {
  private static final int THREADS = 8;
  private static final int MAX_WAIT_SECONDS = 5; // an unreachable database must not stop the job

  private Takeovers() {}

  static void armAll(Grant grant, DataSourceFencing fencing) throws InterruptedException {
    List<DataSource> all =
        fencing.dataSources().stream().flatMap(Takeovers::targets).distinct().toList();
    if (all.size() < 2 || !(grant instanceof DefaultGrant own) || !own.history().followsLoss()) {
      return;
    }
    SingleConnections.Work arm = source -> new FencedSource(fencing, source).tryArm(grant);
    List<Callable<Boolean>> tasks =
        all.stream()
            .<Callable<Boolean>>map(each -> () -> SingleConnections.use(each, arm))
            .toList();
    var executor = Executors.newFixedThreadPool(THREADS);
    try {
      for (Future<Boolean> arming : executor.invokeAll(tasks, MAX_WAIT_SECONDS, TimeUnit.SECONDS)) {
        arming.get();
      }
    } catch (ExecutionException | CancellationException e) {
      System.getLogger("holdfast").log(DEBUG, "could not arm a database after a takeover", e);
      fencing.warn(
          "a database could not be armed, so an earlier holder can write to it until its first use");
    } finally {
      executor.shutdown();
    }
  }

  /** Returns whether a data source is known to lead to only one database. */
  static boolean hasOneTarget(DataSource dataSource) {
    List<DataSource> targets = targets(dataSource).distinct().toList();
    return targets.size() == 1 && !(targets.get(0) instanceof AbstractRoutingDataSource);
  }

  private static Stream<DataSource> targets(DataSource dataSource) {
    if (dataSource instanceof Advised) {
      // Any call of a lazy or scoped proxy would create its bean. One that exists is listed itself.
      return AopProxyUtils.getSingletonTarget(dataSource) instanceof DataSource target
          ? targets(target)
          : Stream.empty();
    }
    try {
      if (dataSource instanceof AbstractRoutingDataSource routing) {
        return Stream.concat(
                routing.getResolvedDataSources().values().stream(),
                Stream.ofNullable(routing.getResolvedDefaultDataSource()))
            .flatMap(Takeovers::targets);
      }
    } catch (IllegalStateException e) {
      return Stream.of(dataSource); // a subclass finds its targets in another way
    }
    return dataSource instanceof DelegatingDataSource outer && outer.getTargetDataSource() != null
        ? targets(outer.getTargetDataSource())
        : Stream.of(dataSource);
  }
}
