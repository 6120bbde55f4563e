package holdfast.internal.spring;

import static java.lang.System.Logger.Level.WARNING;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.RefusedException;
import holdfast.internal.Checks;
import holdfast.internal.CurrentGrants;
import holdfast.internal.CurrentGrants.Binding;
import holdfast.internal.SelfFencing;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.util.ClassUtils;

/** Wraps data sources, and arms each database before a grant's first statement in it. */
public final class DataSourceFencing {
  private static final int MAX_WARNINGS = 1000;

  private final Predicate<Binding> applies;
  private final Function<DataSource, List<Dialect>> dialects;
  private final boolean required;
  private final Set<String> warnings = ConcurrentHashMap.newKeySet();
  private final LossPolicy policy;
  private final Refusals refusals;
  private final Set<Source> unfencedSources = ConcurrentHashMap.newKeySet();

  // By the driver's connection: those that went back to their pool between BEGIN and COMMIT.
  private final Map<Connection, JoinedSession> unfinished = new ConcurrentHashMap<>();

  // For each grant, the databases that it has used, and whether each is armed.
  private final Map<Grant, Map<Database, Boolean>> visited =
      Collections.synchronizedMap(new WeakHashMap<>());

  /** Some drivers send the read-only transactions of one URL to a replica. */
  private record Database(String location, boolean readOnly) {}

  /**
   * Creates the wrapper.
   *
   * @param applies selects the grants that are to be carried
   * @param required whether work that cannot be fenced fails, instead of logging a warning
   */
  public DataSourceFencing(
      Predicate<Binding> applies,
      Function<DataSource, List<Dialect>> dialects,
      boolean required,
      LossPolicy policy) {
    this.policy = policy;
    refusals = new Refusals(policy.retryable());
    this.applies = applies;
    this.dialects = dialects;
    this.required = required;
  }

  /** Returns a proxy that has the data source's class if that {@link #canKeepClass can be kept}. */
  public DataSource wrap(DataSource target) {
    Source source = source(target);
    MethodInterceptor fence =
        invocation -> {
          // A pool recognizes only its own connections, as in Hikari's evictConnection.
          Object[] arguments = invocation.getArguments();
          for (int i = 0; i < arguments.length; i++) {
            if (arguments[i] instanceof Connection connection) {
              arguments[i] = ConnectionProxy.targetOf(connection);
            }
          }
          Object result = invocation.proceed();
          return result instanceof Connection connection
                  && invocation.getMethod().getReturnType() == Connection.class
              ? ConnectionProxy.wrap(connection, new ConnectionFence(connection, source))
              : result;
        };
    ProxyFactory factory = new ProxyFactory(target);
    factory.setProxyTargetClass(canKeepClass(target));
    factory.addAdvice(fence);
    return (DataSource) factory.getProxy();
  }

  /** Returns whether a subclass that passes calls on can stand in for the object. */
  public static boolean canKeepClass(Object target) {
    Class<?> type = ClassUtils.getUserClass(target);
    return !Modifier.isFinal(type.getModifiers())
        && !Modifier.isPrivate(type.getModifiers())
        && Stream.of(type.getDeclaredFields()).noneMatch(DataSourceFencing::isExposed)
        && Stream.of(type.getDeclaredConstructors())
            .anyMatch(each -> !Modifier.isPrivate(each.getModifiers()))
        && Stream.of(type.getMethods())
            .filter(method -> method.getDeclaringClass() != Object.class)
            .map(Method::getModifiers)
            .noneMatch(flags -> Modifier.isFinal(flags) && !Modifier.isStatic(flags));
  }

  /** Returns the means to arm the databases of a data source. */
  public Source source(DataSource dataSource) {
    return new Source(dataSource);
  }

  /** Returns this thread's bindings whose tokens are to be carried. */
  public List<Binding> bindings() {
    List<Binding> all = CurrentGrants.fencing();
    if (all.isEmpty()) {
      return all;
    }
    List<Binding> own = new ArrayList<>();
    List<Binding> inherited = new ArrayList<>();
    for (Binding binding : all) {
      if (!applies.test(binding)) {
        continue;
      }
      if (binding.role() != Grants.INHERITED) {
        // A thread that has left a lock to expire may take it again.
        own.removeIf(
            earlier ->
                earlier.grant().name().equals(binding.grant().name())
                    && !earlier.grant().isHeld()
                    && policy.mayOverrun().test(earlier.grant()));
        own.add(binding);
      } else if (!Grants.isReleased(binding.grant())) {
        inherited.add(binding);
      }
    }
    // A task that has a lock of its own does not depend on the job that started it.
    return own.isEmpty() ? inherited : own;
  }

  /** Returns the record of refused work. */
  public Refusals refusals() {
    return refusals;
  }

  /** Returns the data sources in which a job could not arm a gate. */
  public Set<Source> unfencedSources() {
    return Set.copyOf(unfencedSources);
  }

  /** Logs once that something is not fenced, or throws if fencing is required. */
  public void reportUnfenced(String what, String reason) {
    String message = "cannot fence " + what + ": " + reason;
    if (required) {
      throw new InvalidException(message);
    }
    warn(message);
  }

  /** Logs a warning once. */
  public void warn(String message) {
    if (warnings.size() < MAX_WARNINGS && warnings.add(message)) {
      System.getLogger("holdfast").log(WARNING, message);
    }
  }

  static String beganEarly(Grant grant) {
    return "a transaction chose its snapshot or its route before lock "
        + Checks.quote(grant.name())
        + " was taken: take the lock first";
  }

  /** Other classes could read such a field from the proxy, where it is not set. */
  private static boolean isExposed(Field field) {
    return !field.isSynthetic()
        && (field.getModifiers() & (Modifier.PRIVATE | Modifier.PROTECTED | Modifier.STATIC)) == 0;
  }

  /** One data source, which may lead to several databases. */
  public final class Source {
    private final List<Dialect> candidates;
    private final DataSource dataSource;

    private Source(DataSource dataSource) {
      this.dataSource = dataSource;
      candidates = dialects.apply(dataSource);
    }

    /** Arms the database to which the data source leads now, on a connection of its own. */
    public void armCurrentDatabase(Grant grant) throws SQLException {
      try (Grant.Scope scope = CurrentGrants.suspendFencing();
          Connection connection = dataSource.getConnection()) {
        arm(connection, isReadOnly(connection), grant, /* inTransaction= */ false);
      }
    }

    /** Describes a gate in the current database that the application may not use. */
    public Optional<String> findDeniedGate() throws SQLException {
      try (Connection connection = dataSource.getConnection()) {
        Optional<Dialect> dialect = supported(connection);
        if (dialect.isEmpty()) {
          return Optional.empty();
        }
        String problem =
            "cannot fence database "
                + connection.getCatalog()
                + ": "
                + connection.getMetaData().getUserName()
                + " may not use its gate: grant ";
        return dialect.get().missingRights(connection).map(problem::concat);
      }
    }

    /** Asks on another connection whether a successor explains the loss of a joined one. */
    Optional<RefusedException> findSuccessor(List<Grant> grants) {
      try (Grant.Scope scope = CurrentGrants.suspendFencing();
          Connection other = dataSource.getConnection()) {
        probe(other, grants);
        return Optional.empty();
      } catch (SQLException | HoldfastException e) {
        return RefusedException.find(e).filter(refusal -> refusal.kind().equals("stale"));
      }
    }

    /** Has the database check the tokens, on a connection that is outside a transaction. */
    void probe(Connection connection, List<Grant> grants) throws SQLException {
      boolean autoCommit = connection.getAutoCommit();
      connection.setAutoCommit(false);
      Dialect.Transaction transaction =
          dialect(connection).begin(connection, this::reportUnfencedPart);
      try {
        for (Grant grant : grants) {
          transaction.carry(policy.view(grant));
        }
      } finally {
        transaction.close();
        if (!connection.isClosed()) {
          connection.rollback();
          connection.setAutoCommit(autoCommit);
        }
      }
    }

    /** Keeps a session for the connection's next borrower, who may send the COMMIT. */
    void keepUnfinished(Connection connection, JoinedSession session) throws SQLException {
      for (Connection earlier : List.copyOf(unfinished.keySet())) {
        if (earlier.isClosed()) {
          unfinished.remove(earlier);
        }
      }
      unfinished.put(connection.unwrap(Connection.class), session);
    }

    @Nullable JoinedSession takeUnfinished(Connection connection) throws SQLException {
      return unfinished.isEmpty() || connection.isWrapperFor(SelfFencing.class)
          ? null
          : unfinished.remove(connection.unwrap(Connection.class));
    }

    /** Arms the connection's database once, and returns whether it can check the grant. */
    boolean arm(Connection connection, boolean readOnly, Grant grant, boolean inTransaction)
        throws SQLException {
      Map<Database, Boolean> databases =
          visited.computeIfAbsent(grant, unused -> new ConcurrentHashMap<>());
      String product = connection.getMetaData().getDatabaseProductName();
      Dialect dialect = dialect(connection);
      Database database = new Database(dialect.locate(connection), readOnly);
      Boolean known = databases.get(database);
      if (known != null) {
        return known;
      }
      Optional<String> obstacle;
      if (!dialect.supports(product)) {
        obstacle = Optional.of("there is no gate for " + product);
      } else if (Grants.isReleased(grant) || policy.loss(grant, /* gated= */ true).isPresent()) {
        return true; // the grant's own check refuses its writes
      } else {
        obstacle = inTransaction ? armBeside(connection, grant) : dialect.arm(connection, grant);
      }
      if (obstacle.isPresent()) {
        if (dialect.supports(product)) {
          unfencedSources.add(this);
        }
        reportUnfenced(connection, obstacle.get());
      }
      databases.put(database, obstacle.isEmpty());
      return obstacle.isEmpty();
    }

    /** Returns the connection's dialect. The first one stands in for a database without a gate. */
    Dialect dialect(Connection connection) throws SQLException {
      return supported(connection).orElse(candidates.get(0));
    }

    /** Returns false for a database without a gate, whose driver may need a query to answer. */
    boolean isReadOnly(Connection connection) throws SQLException {
      Optional<Dialect> dialect = supported(connection);
      return dialect.isPresent() && dialect.get().isReadOnly(connection);
    }

    private Optional<Dialect> supported(Connection connection) throws SQLException {
      String product = connection.getMetaData().getDatabaseProductName();
      return candidates.stream().filter(each -> each.supports(product)).findFirst();
    }

    List<Binding> bindings() {
      return DataSourceFencing.this.bindings();
    }

    LossPolicy policy() {
      return policy;
    }

    SQLException refusal(HoldfastException cause) {
      return refusals.of(cause, bindings());
    }

    void warn(String message) {
      DataSourceFencing.this.warn(message);
    }

    void reportUnfenced(Connection connection, String reason) throws SQLException {
      DataSourceFencing.this.reportUnfenced("database " + connection.getCatalog(), reason);
    }

    void reportUnfencedPart(String reason) {
      DataSourceFencing.this.reportUnfenced("part of a transaction", reason);
    }

    /** Arming commits, so a transaction that is older than the lock needs a second connection. */
    private Optional<String> armBeside(Connection connection, Grant grant) throws SQLException {
      if (connection.getTransactionIsolation() <= Connection.TRANSACTION_READ_COMMITTED) {
        try (Grant.Scope scope = CurrentGrants.suspendFencing();
            Connection other = dataSource.getConnection()) {
          Dialect dialect = dialect(connection);
          if (dialect.locate(other).equals(dialect.locate(connection))) {
            return dialect.arm(other, grant);
          }
        }
      }
      return Optional.of(beganEarly(grant));
    }
  }
}
