package holdfast.internal.spring;

import holdfast.HoldfastClient;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ClassUtils;

/** Keeps the locks and the database available to the jobs that a closing context waits for. */
public final class ShutdownOrder {
  private static final String PROVIDER = "net.javacrumbs.shedlock.core.LockProvider";
  private static final String SCHEDULER = "org.springframework.scheduling.TaskScheduler";
  private static final String MANAGER = "org.springframework.transaction.TransactionManager";

  private ShutdownOrder() {}

  /** Has Spring destroy the executors first, then the clients, and then the databases. */
  public static void apply(ConfigurableListableBeanFactory beans) {
    List<String> clients = names(beans, HoldfastClient.class.getName(), PROVIDER);
    List<String> databases = names(beans, DataSource.class.getName(), MANAGER);
    for (String client : clients) {
      names(beans, Executor.class.getName(), SCHEDULER)
          .forEach(name -> beans.registerDependentBean(client, name));
      databases.forEach(name -> beans.registerDependentBean(name, client));
    }
  }

  /** The types are named, because their libraries are optional. */
  private static List<String> names(ConfigurableListableBeanFactory beans, String... types) {
    ClassLoader loader = beans.getBeanClassLoader();
    return Stream.of(types)
        .filter(type -> ClassUtils.isPresent(type, loader))
        .map(type -> ClassUtils.resolveClassName(type, loader))
        .flatMap(type -> Stream.of(beans.getBeanNamesForType(type, false, false)))
        .toList();
  }
}
