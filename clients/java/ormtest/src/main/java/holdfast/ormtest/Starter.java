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

/** The row "starter": JdbcTemplate on a data source that the auto-configuration has wrapped. */
final class Starter implements Library {
  private final DataSource pool;
  private final HoldfastClient client;
  private final Map<Duration, Application> byIdleLimit = new HashMap<>();

  Starter(DataSource pool, HoldfastClient client) {
    this.pool = pool;
    this.client = client;
  }

  @Override
  public void block(JdbcGate gate, List<Grant> grants, Session.Steps steps) {
    Application application = applicationFor(gate);
    CurrentGrants.runTask(
        () -> {
          grants.forEach(grant -> application.carry(gate, grant));
          application.transact(TransactionDefinition.PROPAGATION_REQUIRED, steps);
        });
  }

  @Override
  public void lockInside(
      HoldfastClient client,
      Function<DataSource, JdbcGate> gates,
      String lock,
      Session.Steps steps) {
    Application application = applicationFor(gates.apply(pool));
    application.lockInTransaction(client, application.gateBean, lock, steps);
  }

  private Application applicationFor(JdbcGate gate) {
    return byIdleLimit.computeIfAbsent(((PostgresGate) gate).idleLimit(), this::start);
  }

  private Application start(Duration idleLimit) {
    Map<String, Object> properties = new HashMap<>(Map.of("holdfast.fencing.mode", "required"));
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
    return new Application(context.getBean(DataSource.class), context.getBean(Gate.class));
  }

  private static final class Application extends SpringJdbc {
    private final Gate gateBean;

    Application(DataSource wrapped, Gate gateBean) {
      super(wrapped);
      this.gateBean = gateBean;
    }

    /**
     * The runner acquires a lock before it knows the database, so the grant names its gate only
     * now.
     */
    @Override
    public void carry(JdbcGate gate, Grant grant) {
      InvocationHandler withGate =
          (proxy, method, arguments) ->
              switch (method.getName()) {
                case "gates" -> List.of(gateBean);
                case "equals" -> proxy == arguments[0];
                default -> ReflectionUtils.invokeMethod(method, grant, arguments);
              };
      CurrentGrants.bind(
          (Grant)
              Proxy.newProxyInstance(
                  Grant.class.getClassLoader(), new Class<?>[] {Grant.class}, withGate));
    }
  }
}
