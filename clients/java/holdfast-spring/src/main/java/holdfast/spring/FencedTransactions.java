package holdfast.spring;

import static java.util.Objects.requireNonNull;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LockSet;
import holdfast.RefusedException;
import holdfast.internal.CurrentGrants;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Dialect;
import holdfast.internal.spring.FencedSource;
import holdfast.internal.spring.Jpa;
import holdfast.internal.spring.LossPolicy;
import holdfast.internal.spring.MySqlDialect;
import holdfast.internal.spring.PersistenceContexts;
import holdfast.internal.spring.PostgresDialect;
import holdfast.internal.spring.ShutdownOrder;
import holdfast.jdbc.JdbcGate;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Makes Spring's transactions carry the tokens of the thread's {@linkplain Grant#current current}
 * grants that have armed a gate of the same data source. Other transactions are not affected.
 *
 * <pre>{@code
 * @Bean
 * FencedTransactions fencing(DataSource dataSource) {
 *   return new FencedTransactions(new PostgresGate(dataSource));
 * }
 * }</pre>
 *
 * <p>With Spring Boot, this class is deprecated: use holdfast-spring-boot-starter, which also
 * fences the work that this class misses.
 *
 * <p>As a bean, it adds itself to the transaction managers of the gate's data source. Otherwise,
 * pass it to the manager's {@code addListener}. It needs Spring 6.1 or later.
 *
 * <p>A fenced transaction returns normally only if it was committed under current tokens, or the
 * work has asked for its rollback. Spring may wrap the error, so use {@link RefusedException#find}.
 * Statements outside a transaction are not fenced.
 *
 * <p>Entities that the thread's open persistence context read before the lock are reloaded after
 * arming, and transactions under the lock do not read from the second-level cache.
 */
public final class FencedTransactions
    implements TransactionExecutionListener, BeanFactoryAware, SmartInitializingSingleton {
  private final JdbcGate gate;
  private final Dialect dialect;

  // This is also the role in which run and call bind their grants.
  private final DataSource dataSource;

  private final boolean fencesConnections;
  private final Optional<PersistenceContexts> jpa;

  // Weak, because Spring reports no end of a transaction after some failures of other callbacks.
  private final Map<TransactionExecution, FencedTransaction> running =
      Collections.synchronizedMap(new WeakHashMap<>());

  // The thread whose entities were last reloaded for each grant.
  private final Map<Grant, Thread> refreshed = Collections.synchronizedMap(new WeakHashMap<>());

  private @Nullable ListableBeanFactory beans;

  /** Creates the listener. From now on, the gate refuses to be armed inside a transaction. */
  public FencedTransactions(PostgresGate gate) {
    this((JdbcGate) gate);
  }

  /** Creates the listener for the gate of any database. */
  public FencedTransactions(JdbcGate gate) {
    this.gate = requireNonNull(gate, "gate");
    this.dialect =
        gate instanceof MySqlGate mySql
            ? new MySqlDialect(mySql, /* mayJoin= */ false, /* keepsAutoCommit= */ false)
            : new PostgresDialect(
                grant -> (PostgresGate) armedGate(grant).orElse(gate), null, false);
    this.dataSource = DataSources.resource(gate.dataSource());
    this.jpa = Jpa.contexts(other -> DataSources.resource(other).equals(dataSource));
    Optional<LazyConnectionDataSourceProxy> lazy = DataSources.lazyRouting(dataSource);
    this.fencesConnections = lazy.isPresent();
    lazy.ifPresent(this::fenceConnections);
    gate.addPrecondition(this::requireNoTransaction);
    if (jpa.isPresent()) {
      gate.addPrecondition(jpa.get()::prepareToWait);
      gate.addArmingListener(
          grant -> {
            refreshed.remove(grant);
            refreshOnce(List.of(grant));
          });
    }
  }

  /** Returns the gate. A lock must arm it to have its transactions fenced. */
  public JdbcGate jdbcGate() {
    return gate;
  }

  /**
   * Like {@link #jdbcGate}, for PostgreSQL.
   *
   * @throws InvalidException if the gate is for another database
   */
  public PostgresGate gate() {
    if (gate instanceof PostgresGate postgres) {
      return postgres;
    }
    throw new InvalidException("the gate is not a PostgresGate: call jdbcGate() instead of gate()");
  }

  /**
   * Fences the transactions that the work begins on this thread. Use it for a grant that is not
   * current here: one from {@code acquire}, a lock set, or a grant of another thread.
   *
   * @throws InvalidException inside a transaction, which would not be fenced
   */
  public void run(Held held, Runnable work) {
    requireNonNull(work, "work");
    call(
        held,
        () -> {
          work.run();
          return true;
        });
  }

  /** Like {@link #run}, and returns the work's result. */
  public <T extends @Nullable Object> T call(Held held, Supplier<T> work) {
    requireNoTransaction();
    held.check();
    List<Grant> grants = held instanceof LockSet set ? set.grants() : List.of((Grant) held);
    refreshOnce(grants);
    List<Grant.Scope> scopes = new ArrayList<>();
    try {
      grants.forEach(grant -> scopes.add(CurrentGrants.bind(grant, dataSource)));
      return work.get();
    } finally {
      scopes.forEach(Grant.Scope::close);
    }
  }

  @Override
  public void setBeanFactory(BeanFactory beanFactory) {
    beans = (ListableBeanFactory) beanFactory;
  }

  /**
   * Listens to exactly the managers of the gate's data source. Spring Boot adds listeners only to
   * the manager that it creates itself, and does so whatever their data source.
   *
   * @throws InvalidException if there is no such manager
   */
  @Override
  public void afterSingletonsInstantiated() {
    Map<String, TransactionManager> managers =
        BeanFactoryUtils.beansOfTypeIncludingAncestors(
            requireNonNull(beans), TransactionManager.class);
    List<String> unfenced = new ArrayList<>(managers.keySet());
    for (Map.Entry<String, TransactionManager> named : managers.entrySet()) {
      TransactionManager manager = named.getValue();
      if (manager instanceof ConfigurableTransactionManager configurable) {
        var listeners = new ArrayList<>(configurable.getTransactionExecutionListeners());
        listeners.remove(this);
        if (usesGatesDataSource(manager)) {
          listeners.add(this);
          unfenced.remove(named.getKey());
        }
        configurable.setTransactionExecutionListeners(listeners);
      }
    }
    if (unfenced.size() == managers.size()) {
      throw new InvalidException(
          "no transaction manager uses the gate's DataSource, so nothing would be fenced: "
              + "create the gate with the DataSource of one of "
              + managers.keySet());
    }
    System.getLogger("holdfast")
        .log(
            unfenced.isEmpty() ? System.Logger.Level.INFO : System.Logger.Level.WARNING,
            "this FencedTransactions does not fence "
                + (unfenced.isEmpty() ? "" : "the transaction managers " + unfenced + ", ")
                + "managers that are not beans, EntityManager.getTransaction(), or statements outside a transaction: holdfast-spring-boot-starter does");
    if (beans instanceof ConfigurableListableBeanFactory configurable) {
      ShutdownOrder.apply(configurable);
    }
  }

  @Override
  public void beforeBegin(TransactionExecution transaction) {
    if (transaction.isNewTransaction()) {
      Collection<Grant> grants = grantsToCarry().keySet();
      grants.forEach(Grant::check);
      refreshOnce(grants); // they may have armed another gate of the same data source
    }
  }

  @Override
  public void afterBegin(TransactionExecution transaction, @Nullable Throwable beginFailure) {
    if (beginFailure != null || !transaction.isNewTransaction()) {
      return;
    }
    Map<Grant, JdbcGate> grants = grantsToCarry();
    if (!grants.isEmpty()) {
      if (jpa.isPresent()) {
        jpa.get().bypassSharedCaches();
      }
      if (!fencesConnections) {
        FencedTransaction.begin(transaction, dataSource, dialect, grants)
            .ifPresent(fenced -> running.put(transaction, fenced));
      }
    }
  }

  @Override
  public void beforeCommit(TransactionExecution transaction) {
    FencedTransaction fenced = running.get(transaction);
    if (fenced != null) {
      if (jpa.isPresent() && transaction instanceof TransactionStatus status) {
        fenced.flush(() -> jpa.get().flush(status));
      }
      fenced.beforeCommit();
    }
  }

  @Override
  public void afterCommit(TransactionExecution transaction, @Nullable Throwable commitFailure) {
    try (FencedTransaction fenced = running.remove(transaction)) {
      if (fenced != null) {
        fenced.afterCommit(commitFailure);
      } else if (fencesConnections) {
        throwOwnCause(commitFailure);
      }
    }
  }

  @Override
  public void beforeRollback(TransactionExecution transaction) {
    FencedTransaction fenced = running.get(transaction);
    if (fenced != null) {
      fenced.beforeRollback(transaction);
    }
  }

  @Override
  public void afterRollback(TransactionExecution transaction, @Nullable Throwable rollbackFailure) {
    try (FencedTransaction fenced = running.remove(transaction)) {
      if (fenced != null) {
        fenced.afterRollback(rollbackFailure);
      }
    }
  }

  private void refreshOnce(Collection<Grant> grants) {
    if (jpa.isEmpty()) {
      return;
    }
    Thread current = Thread.currentThread();
    if (!grants.stream().map(refreshed::get).allMatch(current::equals)) {
      jpa.get().refresh();
      grants.forEach(grant -> refreshed.put(grant, current));
    }
  }

  /** A statement at the start of a transaction would fix its route before the work selects one. */
  private void fenceConnections(LazyConnectionDataSourceProxy lazy) {
    var fencing =
        new DataSourceFencing(
            this::isCarried,
            source -> List.of(dialect),
            DataSourceFencing.Unfenced.WARN,
            LossPolicy.STRICT);
    lazy.setTargetDataSource(
        new FencedSource(fencing, requireNonNull(lazy.getTargetDataSource())).proxy());
  }

  private static void throwOwnCause(@Nullable Throwable error) {
    for (Throwable next = error; next != null; next = next.getCause()) {
      if (next instanceof HoldfastException own) {
        throw own;
      }
    }
  }

  private boolean isCarried(CurrentGrants.Binding binding) {
    return binding.role() == dataSource
        || (binding.role() == CurrentGrants.CURRENT && armedGate(binding.grant()).isPresent());
  }

  /** Returns the grants in the order of carrying, each with the gate that has its idle limit. */
  private Map<Grant, JdbcGate> grantsToCarry() {
    Map<Grant, JdbcGate> grants = new LinkedHashMap<>();
    CurrentGrants.fencing().stream()
        .filter(this::isCarried)
        .sorted(Comparator.comparing(binding -> binding.role() == dataSource))
        .map(CurrentGrants.Binding::grant)
        .forEach(
            grant -> {
              grants.remove(grant);
              grants.put(grant, armedGate(grant).orElse(gate));
            });
    return grants;
  }

  private Optional<JdbcGate> armedGate(Grant grant) {
    for (Gate armed : grant.gates()) {
      if (armed instanceof JdbcGate jdbc
          && DataSources.resource(jdbc.dataSource()).equals(dataSource)) {
        return Optional.of(jdbc);
      }
    }
    return Optional.empty();
  }

  /** The managers for JDBC, JPA and Hibernate have this property, but no interface for it. */
  private boolean usesGatesDataSource(TransactionManager manager) {
    BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(manager);
    return properties.isReadableProperty("dataSource")
        && dataSource.equals(properties.getPropertyValue("dataSource"));
  }

  private void requireNoTransaction() {
    if (TransactionSynchronizationManager.isActualTransactionActive()
        && TransactionSynchronizationManager.hasResource(dataSource)) {
      throw new InvalidException(
          "a lock that is taken inside a transaction is released before the commit: take it "
              + "outside the transaction. "
              + "If one method has both @SchedulerLock and @Transactional, use @EnableSchedulerLock(order = 0). "
              + "Otherwise call the job from code that is not @Transactional, or use holdfast-spring-boot-starter");
    }
  }
}
