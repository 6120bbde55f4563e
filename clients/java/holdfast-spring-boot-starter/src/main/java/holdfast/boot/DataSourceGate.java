package holdfast.boot;

import static java.lang.System.Logger.Level.DEBUG;
import static java.lang.System.Logger.Level.WARNING;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.UnavailableException;
import holdfast.internal.Checks;
import holdfast.internal.PoolWait;
import holdfast.internal.session.GateAttempt;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.DataSourceFencing.Unfenced;
import holdfast.internal.spring.Dialect;
import holdfast.internal.spring.FencedSource;
import holdfast.internal.spring.Jpa;
import holdfast.internal.spring.LossPolicy;
import holdfast.internal.spring.MySqlDialect;
import holdfast.internal.spring.PersistenceContexts;
import holdfast.internal.spring.PostgresDialect;
import holdfast.internal.spring.UnguardedDialect;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import holdfast.spring.FencedTransactions;
import holdfast.testing.TestService;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.function.SingletonSupplier;

/** The gate of all the application's data sources. They carry the grants that have armed it. */
final class DataSourceGate implements Gate, TransactionExecutionListener {
  private final HoldfastProperties.Databases settings;
  private final boolean inMemory;
  private final boolean keepsAutoCommit;
  private final DataSourceFencing fencing;
  private final SingletonSupplier<Optional<FencedSource>> primary;
  private final Optional<PersistenceContexts> jpa = Jpa.contexts(dataSource -> true);
  private volatile Runnable beforeJob = () -> {};

  private final Gate outsideTransactions =
      new Gate() {
        @Override
        public void beforeAcquire(String lock) {
          if (!inMemory && TransactionSynchronizationManager.isActualTransactionActive()) {
            throw new InvalidException(
                "lock "
                    + Checks.quote(lock)
                    + " is taken inside a transaction, and would be released before the commit: take it outside");
          }
          if (jpa.isPresent()) {
            jpa.get().prepareToWait();
          }
        }

        @Override
        public void arm(Grant grant) throws InterruptedException {
          DataSourceGate.this.arm(grant, GateAttempt.find(grant, this));
        }
      };

  DataSourceGate(
      HoldfastProperties.Databases settings,
      Set<HoldfastProperties.Legacy> legacy,
      ListableBeanFactory beans) {
    this.settings = settings;
    keepsAutoCommit = legacy.contains(HoldfastProperties.Legacy.PROCEDURES);
    inMemory = beans.getBeanNamesForType(TestService.class, false, false).length > 0;
    Unfenced unfenced = inMemory ? Unfenced.IGNORE : isRequired() ? Unfenced.REFUSE : Unfenced.WARN;
    // Only ShedLock's jobs overrun. The client's own blocks report a loss when they end.
    boolean overruns = !legacy.contains(HoldfastProperties.Legacy.OVERRUN);
    var policy =
        new LossPolicy(
            grant -> overruns && grant.gates().contains(this),
            legacy.contains(HoldfastProperties.Legacy.EXCEPTIONS));
    fencing =
        new DataSourceFencing(
            binding -> isArmedBy(binding.grant()), this::dialects, unfenced, policy);
    primary =
        SingletonSupplier.of(
            () ->
                Optional.ofNullable(beans.getBeanProvider(DataSource.class).getIfUnique())
                    .map(dataSource -> new FencedSource(fencing, dataSource)));
  }

  /**
   * Returns the gates that jobs arm: those of the application's own beans, or else the starter's.
   */
  static List<Gate> forJobs(BeanFactory beans) {
    List<Gate> gates = new ArrayList<>();
    beans.getBeanProvider(FencedTransactions.class).forEach(own -> gates.add(own.jdbcGate()));
    if (!gates.isEmpty()) {
      System.getLogger("holdfast")
          .log(
              WARNING,
              "FencedTransactions is deprecated with the starter, which fences more: remove that bean");
    }
    beans.getBeanProvider(FencingPostProcessor.class).forEach(all -> gates.add(all.gate()));
    return gates;
  }

  DataSourceFencing fencing() {
    return fencing;
  }

  /** Describes and logs the gates that the application may not use, or requires and lacks. */
  List<String> findProblems() {
    if (!isEnabled() || inMemory) {
      return List.of();
    }
    var sources = new ArrayList<>(fencing.unfencedSources());
    primary.obtain().ifPresent(sources::add);
    List<String> problems = new ArrayList<>();
    for (FencedSource source : sources) {
      try {
        source.findProblem(isRequired()).ifPresent(problems::add);
      } catch (SQLException | RuntimeException e) {
        // The database has its own health indicator, and a routing data source may need a tenant.
        System.getLogger("holdfast").log(DEBUG, "could not check the rights to a gate", e);
      }
    }
    problems.forEach(fencing::warn);
    return problems.stream().distinct().toList();
  }

  void beforeEachJob(Runnable action) {
    beforeJob = action;
  }

  boolean isEnabled() {
    return settings.mode() != HoldfastProperties.Mode.OFF;
  }

  boolean isRequired() {
    return settings.mode() == HoldfastProperties.Mode.REQUIRED;
  }

  /** Returns this gate for locks other than ShedLock's, whose release cannot wait for a commit. */
  Gate outsideTransactions() {
    return outsideTransactions;
  }

  /**
   * Arms the main database now, because the job may read its replica first. Others follow at their
   * first use, unless the previous holder has lost the lock.
   */
  @Override
  public void arm(Grant grant) throws InterruptedException {
    arm(grant, GateAttempt.find(grant, this));
  }

  private void arm(Grant grant, @Nullable GateAttempt attempt) throws InterruptedException {
    beforeJob.run();
    if (!isEnabled()) {
      return;
    }
    if (!inMemory) {
      Takeovers.armAll(grant, fencing);
    }
    if (TransactionSynchronizationManager.isActualTransactionActive()) {
      if (jpa.isPresent()) {
        jpa.get().bypassSharedCaches();
      }
      return; // asking for a connection could fix the transaction's route
    }
    try {
      armPrimary(grant, attempt);
    } catch (HoldfastException e) {
      if (attempt != null) {
        attempt.databaseFailed(e);
      }
      throw e;
    }
    // After a commit, its listeners still use the connection that a refresh would close.
    var resources = TransactionSynchronizationManager.getResourceMap().values();
    if (jpa.isPresent() && resources.stream().noneMatch(ConnectionHolder.class::isInstance)) {
      try (Grant.Scope scope = grant.makeCurrent()) {
        jpa.get().refresh();
      }
    }
  }

  private void armPrimary(Grant grant, @Nullable GateAttempt attempt) throws InterruptedException {
    GateAttempt waiting = null;
    try {
      FencedSource source = primary.obtain().orElse(null);
      if (source != null) {
        // The job may select another route, so it must not wait for this one, or fail with it.
        waiting = Takeovers.hasOneTarget(source.dataSource()) ? attempt : null;
        source.armCurrentDatabase(grant, waiting);
      }
    } catch (HoldfastException e) {
      throw e;
    } catch (SQLException | RuntimeException e) {
      if (waiting == null || !stopsWork(e, waiting)) {
        // A routing data source may have no database until the job selects one.
        System.getLogger("holdfast").log(DEBUG, "the database will be armed at its first use", e);
      } else if (Thread.interrupted()) {
        throw new InterruptedException("interrupted while arming the database's gate");
      } else {
        throw new UnavailableException("cannot arm the database's gate: " + e.getMessage(), e);
      }
    }
  }

  private static boolean stopsWork(Exception error, GateAttempt attempt) {
    return attempt.hasReleasedLocks() || error instanceof PoolWait.Expired;
  }

  @Override
  public void afterBegin(TransactionExecution transaction, @Nullable Throwable beginFailure) {
    if (jpa.isPresent() && beginFailure == null && !fencing.bindings().isEmpty()) {
      jpa.get().bypassSharedCaches();
    }
  }

  private boolean isArmedBy(Grant grant) {
    return grant.gates().contains(this) || grant.gates().contains(outsideTransactions);
  }

  private List<Dialect> dialects(DataSource dataSource) {
    PostgresGate plain = new PostgresGate(dataSource, settings.schema());
    Duration idleLimit = settings.idleLimit();
    PostgresGate gate = idleLimit == null ? plain : plain.withIdleLimit(idleLimit);
    return inMemory
        ? List.of(new UnguardedDialect(gate, settings.schema()))
        : List.of(
            new PostgresDialect(grant -> gate, settings.schema(), idleLimit != null),
            new MySqlDialect(new MySqlGate(dataSource), /* mayJoin= */ true, keepsAutoCommit));
  }
}
