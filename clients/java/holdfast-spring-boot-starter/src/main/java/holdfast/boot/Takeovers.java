package holdfast.boot;

import holdfast.Grant;
import holdfast.internal.session.DefaultGrant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.FencedSource;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Stops an earlier holder in every database, even in those that its successor never uses. */
final class Takeovers {
  private static final int THREADS = 8;
  private static final int MAX_WAIT_SECONDS = 5; // an unreachable database must not stop the job

  private Takeovers() {}

  static void armAll(Grant grant, Collection<DataSource> beans, DataSourceFencing fencing)
      throws InterruptedException {
    List<DataSource> all = beans.stream().flatMap(Takeovers::targets).distinct().toList();
    if (all.size() < 2 || (grant instanceof DefaultGrant own && own.history().followsRelease())) {
      return;
    }
    List<Callable<Boolean>> tasks =
        all.stream()
            .<Callable<Boolean>>map(each -> () -> new FencedSource(fencing, each).tryArm(grant))
            .toList();
    var executor = Executors.newFixedThreadPool(THREADS);
    try {
      for (Future<Boolean> arming : executor.invokeAll(tasks, MAX_WAIT_SECONDS, TimeUnit.SECONDS)) {
        arming.get();
      }
    } catch (ExecutionException | CancellationException e) {
      fencing.warn(
          "a database could not be armed, so an earlier holder can write to it until its first use");
    } finally {
      executor.shutdown();
    }
  }

  private static Stream<DataSource> targets(DataSource dataSource) {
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
