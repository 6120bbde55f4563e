package holdfast.ormtest;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.boot.HoldfastAutoConfiguration;
import holdfast.internal.CurrentGrants;
import holdfast.jdbc.JdbcGate;
import holdfast.jdbc.PostgresGate;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import javax.sql.DataSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.util.ReflectionUtils;

/** The Spring rows: a library on a data source that the auto-configuration has wrapped. */
final class Starter implements Library {
  private final DataSource pool;
  private final HoldfastClient client;
  private final Function<DataSource, SpringJdbc> library;
  private final Map<Duration, Application> byIdleLimit = new HashMap<>();

  Starter(DataSource pool, HoldfastClient client, Function<DataSource, SpringJdbc> library) {
    this.pool = pool;
    this.client = client;
    this.library = library;
  }

  @Override
  public void block(JdbcGate gate, List<Grant> grants, Session.Steps steps) {
    Application application = applicationFor(gate);
    CurrentGrants.runTask(
        () -> {
          grants.forEach(grant -> bind(grant, application.gate()));
          application.library().transact(TransactionDefinition.PROPAGATION_REQUIRED, steps);
        });
  }

  @Override
  public void lockInside(
      HoldfastClient client,
      Function<DataSource, JdbcGate> gates,
      String lock,
      Session.Steps steps) {
    Application application = applicationFor(gates.apply(pool));
    application.library().lockInTransaction(client, application.gate(), lock, steps);
  }

  @Override
  public DataSource withoutLock(JdbcGate gate) {
    return applicationFor(gate).library().dataSource();
  }

  private Application applicationFor(JdbcGate gate) {
    Duration unset = new PostgresGate(pool).idleLimit();
    Duration limit = gate instanceof PostgresGate postgres ? postgres.idleLimit() : unset;
    return byIdleLimit.computeIfAbsent(limit, this::start);
  }

  private Application start(Duration idleLimit) {
    Map<String, Object> properties = new HashMap<>();
    if (!idleLimit.equals(new PostgresGate(pool).idleLimit())) {
      properties.put("holdfast.fencing.idle-limit", idleLimit);
    }
    var context = new AnnotationConfigApplicationContext();
    context
        .getEnvironment()
        .getPropertySources()
        .addFirst(new MapPropertySource("row", properties));
    context.registerBean(DataSource.class, () -> pool);
    context.registerBean(HoldfastClient.class, () -> client);
    context.register(HoldfastAutoConfiguration.class);
    context.refresh();
    SpringJdbc session = library.apply(context.getBean(DataSource.class));
    Gate gate = context.getBean(Gate.class);
    session.carryWith(grant -> bind(grant, gate));
    return new Application(session, gate);
  }

  /**
   * The runner acquires a lock before it knows the database, so the grant names its gate only now.
   */
  @SuppressWarnings("ReferenceEquality")
  private static void bind(Grant grant, Gate gate) {
    InvocationHandler withGate =
        (proxy, method, arguments) ->
            switch (method.getName()) {
              case "gates" -> List.of(gate);
              case "equals" -> proxy == arguments[0];
              default -> ReflectionUtils.invokeMethod(method, grant, arguments);
            };
    CurrentGrants.bind(
        (Grant)
            Proxy.newProxyInstance(
                Grant.class.getClassLoader(), new Class<?>[] {Grant.class}, withGate));
  }

  private record Application(SpringJdbc library, Gate gate) {}
}
