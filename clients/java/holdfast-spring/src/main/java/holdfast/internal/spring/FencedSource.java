package holdfast.internal.spring;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.LockLostException;
import holdfast.RefusedException;
import holdfast.internal.Checks;
import holdfast.internal.CurrentGrants;
import holdfast.internal.PooledConnections;
import holdfast.internal.spring.Dialect.Abilities;
import holdfast.jdbc.SqlFunction;
import holdfast.jdbc.TransactionFence;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;

/** Wraps one data source, and arms each of its databases before a grant's first statement there. */
public final class FencedSource {
  private static final int MAX_DEAD_CONNECTIONS = 1000;

  final DataSourceFencing fencing;
  private final DataSource dataSource;
  private final List<Dialect> candidates;

  /** Whether each database is armed, and what its gate can do, by {@link Dialect#locate}. */
  record Visits(Map<String, Boolean> armed, Map<String, Abilities> abilities) {}

  /** Creates the wrapper. It makes no connection. */
  public FencedSource(DataSourceFencing fencing, DataSource dataSource) {
    this.fencing = fencing;
    this.dataSource = dataSource;
    candidates = fencing.dialects.apply(dataSource);
  }

  /** Returns a proxy that has the data source's class if that can be kept. */
  public DataSource proxy() {
    return (DataSource) Proxies.advise(dataSource, this::intercept);
  }

  private @Nullable Object intercept(MethodInvocation invocation) throws Throwable {
    // A pool recognizes only its own connections, as in Hikari's evictConnection.
    Object[] arguments = invocation.getArguments();
    for (int i = 0; i < arguments.length; i++) {
      arguments[i] = ConnectionProxy.targetOf(arguments[i]);
    }
    Method method = invocation.getMethod();
    return Connection.class.isAssignableFrom(method.getReturnType())
        ? borrow(method.getReturnType(), () -> Proxies.forward(dataSource, method, arguments))
        : invocation.proceed();
  }

  /** Wraps the call's result if it is a connection. It skips those that a successor has ended. */
  private @Nullable Object borrow(Class<?> type, JdbcCall call) throws SQLException {
    for (int dead = 0; ; dead++) {
      Object result = call.run();
      if (!(result instanceof Connection connection)) {
        return result;
      }
      ConnectionFence fence = new ConnectionFence(connection, this);
      try {
        boolean lazy =
            connection.isWrapperFor(org.springframework.jdbc.datasource.ConnectionProxy.class);
        if (lazy || fence.claim() || dead == MAX_DEAD_CONNECTIONS) {
          return ConnectionProxy.wrap(type, connection, fence);
        }
      } catch (SQLException e) {
        // A pool does not see the failure of a driver's own object, and lends its connection again.
        if (dead == MAX_DEAD_CONNECTIONS || !String.valueOf(e.getSQLState()).startsWith("08")) {
          PooledConnections.discard(connection);
          throw e;
        }
      }
      PooledConnections.discard(connection);
    }
  }

  /** Runs the gate's own statements on a connection that has left all tokens. */
  private <T> T onOtherConnection(SqlFunction<T, RuntimeException> work) throws SQLException {
    try (Grant.Scope scope = CurrentGrants.suspendFencing();
        Connection other = (Connection) borrow(Connection.class, dataSource::getConnection)) {
      return work.apply(requireNonNull(other));
    }
  }

  /** Arms the database to which the data source leads now, or reports it as unfenced. */
  public void armCurrentDatabase(Grant grant) throws SQLException {
    onOtherConnection(other -> arm(other, isReadOnly(other), grant, /* inTransaction= */ false));
  }

  /** Arms that database if it can. The job may never use it, so nothing is reported. */
  public boolean tryArm(Grant grant) throws SQLException {
    return onOtherConnection(
        other -> hasGateFor(other) && dialect(other).arm(other, grant).isEmpty());
  }

  /** Describes a gate that the application may not use, or else one that is needed and missing. */
  public Optional<String> findProblem(boolean needsGate) throws SQLException {
    return onOtherConnection(
        other -> {
          String prefix = "cannot fence database " + other.getCatalog() + ": ";
          if (hasGateFor(other) && dialect(other).isInstalled(other)) {
            String denied = other.getMetaData().getUserName() + " may not use its gate: grant ";
            return dialect(other).missingRights(other).map(rights -> prefix + denied + rights);
          }
          String missing =
              "it has no gate: use PostgreSQL or MySQL, and run holdfast gate sql install";
          return needsGate ? Optional.of(prefix + missing) : Optional.empty();
        });
  }

  /** Asks on another connection whether a successor explains the loss of a joined one. */
  Optional<HoldfastException> findSuccessor(List<Grant> grants, SQLException loss) {
    try {
      return grants.isEmpty()
          ? Optional.empty()
          : onOtherConnection(
              other -> {
                probe(other, grants);
                return Optional.empty();
              });
    } catch (SQLException | HoldfastException e) {
      e.addSuppressed(loss);
      return e instanceof LockLostException known
          ? Optional.of(known)
          : RefusedException.find(e)
              .filter(refusal -> refusal.kind().equals("stale"))
              .map(refusal -> refusal);
    }
  }

  /** Has the database check the tokens, on a connection that is outside a transaction. */
  void probe(Connection connection, List<Grant> grants) throws SQLException {
    boolean autoCommit = connection.getAutoCommit();
    connection.setAutoCommit(false);
    try {
      for (Grant grant : grants) {
        Dialect dialect = dialect(connection);
        if (dialect.findObstacle(connection, grant, /* begun= */ false).isEmpty()) {
          Optional.ofNullable(dialect.carry(connection, null, fencing.policy.view(grant), 0))
              .ifPresent(TransactionFence::close);
        }
      }
    } finally {
      if (!connection.isClosed()) {
        connection.rollback();
        connection.setAutoCommit(autoCommit);
      }
    }
  }

  /** Arms the connection's database once, and returns whether it can check the grant. */
  boolean arm(Connection connection, boolean readOnly, Grant grant, boolean inTransaction)
      throws SQLException {
    Dialect dialect = dialect(connection);
    // Some drivers send the read-only transactions of one URL to a replica.
    String database = dialect.locate(connection) + (readOnly ? " read-only" : "");
    Boolean known = visits(grant).armed().get(database);
    if (known != null) {
      return known;
    }
    Optional<String> obstacle;
    if (!hasGateFor(connection)) {
      obstacle =
          Optional.of("there is no gate for " + connection.getMetaData().getDatabaseProductName());
    } else if (Grants.isReleased(grant)
        || fencing.policy.loss(grant, /* gated= */ true).isPresent()) {
      return true; // the grant's own check refuses its writes
    } else {
      boolean begun =
          inTransaction || (connection.getAutoCommit() && dialect.isInTransaction(connection));
      obstacle = begun ? armBeside(connection, grant) : dialect.arm(connection, grant);
      obstacle.ifPresent(reason -> fencing.unfencedSources.add(this));
    }
    if (obstacle.isPresent()) {
      fencing.reportUnfenced("database " + connection.getCatalog(), obstacle.get());
    }
    visits(grant).armed().put(database, obstacle.isEmpty());
    return obstacle.isEmpty();
  }

  /** Arming commits, so a transaction that is older than the lock needs a second connection. */
  private Optional<String> armBeside(Connection connection, Grant grant) throws SQLException {
    Dialect dialect = dialect(connection);
    String location = dialect.locate(connection);
    Optional<String> tooEarly = Optional.of(beganEarly(grant));
    return connection.getTransactionIsolation() > Connection.TRANSACTION_READ_COMMITTED
        ? tooEarly
        : onOtherConnection(
            other -> dialect.locate(other).equals(location) ? dialect.arm(other, grant) : tooEarly);
  }

  static String beganEarly(Grant grant) {
    return "a transaction chose its snapshot or its route before lock "
        + Checks.quote(grant.name())
        + " was taken: take the lock first";
  }

  Visits visits(Grant grant) {
    return fencing.visits.computeIfAbsent(
        grant, unused -> new Visits(new ConcurrentHashMap<>(), new ConcurrentHashMap<>()));
  }

  /** Returns the connection's dialect. The first one stands in for a database without a gate. */
  Dialect dialect(Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    for (Dialect dialect : candidates) {
      if (dialect.supports(product)) {
        return dialect;
      }
    }
    return candidates.get(0);
  }

  /** Returns false for a database without a gate, whose driver may need a query to answer. */
  boolean isReadOnly(Connection connection) throws SQLException {
    return hasGateFor(connection) && dialect(connection).isReadOnly(connection);
  }

  private boolean hasGateFor(Connection connection) throws SQLException {
    return dialect(connection).supports(connection.getMetaData().getDatabaseProductName());
  }
}
