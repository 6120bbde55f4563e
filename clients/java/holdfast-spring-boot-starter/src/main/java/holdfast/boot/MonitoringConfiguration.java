package holdfast.boot;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import holdfast.HoldfastClient;
import holdfast.internal.DefaultClient;
import holdfast.internal.Statistics;
import holdfast.internal.session.Sessions;
import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.FunctionTimer;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.concurrent.atomic.LongAdder;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** The health indicator and the meters. Each class is loaded only if its library is present. */
final class MonitoringConfiguration {
  private MonitoringConfiguration() {}

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
  @Conditional(HealthEnabled.class)
  static final class Boot3Health {
    @Bean
    @ConditionalOnMissingBean(name = "holdfastHealthIndicator")
    org.springframework.boot.actuate.health.HealthIndicator holdfastHealthIndicator(
        HealthChecks checks) {
      return () -> {
        var report = checks.report();
        return org.springframework.boot.actuate.health.Health.status(report.status())
            .withDetails(report.details())
            .build();
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.boot.health.contributor.HealthIndicator")
  @Conditional(HealthEnabled.class)
  static final class Boot4Health {
    @Bean
    @ConditionalOnMissingBean(name = "holdfastHealthIndicator")
    HealthIndicator holdfastHealthIndicator(HealthChecks checks) {
      return () -> {
        var report = checks.report();
        return Health.status(report.status()).withDetails(report.details()).build();
      };
    }
  }

  /** Boot's own condition for this is in another package in each version. */
  static final class HealthEnabled implements org.springframework.context.annotation.Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      Environment environment = context.getEnvironment();
      boolean all =
          environment.getProperty("management.health.defaults.enabled", Boolean.class, true);
      return environment.getProperty("management.health.holdfast.enabled", Boolean.class, all);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "io.micrometer.core.instrument.binder.MeterBinder")
  static final class Meters {
    @Bean
    @ConditionalOnMissingBean(name = "holdfastMeters")
    MeterBinder holdfastMeters(
        ObjectProvider<HoldfastClient> clients, ObjectProvider<FencingPostProcessor> processors) {
      return registry -> {
        if (clients.getIfUnique() instanceof DefaultClient client) {
          bind(registry, client.sessions());
        }
        processors.ifAvailable(
            processor ->
                FunctionCounter.builder(
                        "holdfast.gate.refusals",
                        processor.gate.fencing.refusals.count,
                        LongAdder::doubleValue)
                    .description("Statements and commits that were refused")
                    .register(registry));
      };
    }

    private static void bind(MeterRegistry registry, Sessions sessions) {
      Statistics statistics = sessions.statistics;
      Gauge.builder("holdfast.locks.held", sessions, Sessions::held)
          .description("Locks that this process holds")
          .register(registry);
      FunctionTimer.builder(
              "holdfast.locks.waits",
              statistics,
              all -> all.waits.sum(),
              all -> all.waitNanos.doubleValue(),
              NANOSECONDS)
          .description("Requests for a lock, whether or not it was granted")
          .register(registry);
      FunctionCounter.builder("holdfast.locks.losses", statistics.losses, LongAdder::doubleValue)
          .description("Locks that were lost before their release")
          .register(registry);
    }
  }
}
