package holdfast.boot;

import static java.lang.System.Logger.Level.WARNING;

import holdfast.Gate;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.shedlock.HoldfastLockProvider;
import java.util.List;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockProvider;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.util.ClassUtils;
import org.springframework.util.PatternMatchUtils;

/** Provides ShedLock's locks, alone or together with the application's old provider. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(LockProvider.class)
final class ShedLockConfiguration {
  private static final String BEAN = "holdfastLockProvider";
  private static final boolean HAS_JDBC =
      ClassUtils.isPresent(
          "org.springframework.jdbc.datasource.DelegatingDataSource",
          ShedLockConfiguration.class.getClassLoader());

  @Bean(BEAN)
  @ConditionalOnMissingBean(LockProvider.class)
  ExtensibleLockProvider holdfastLockProvider(HoldfastProperties properties, BeanFactory beans) {
    if (properties.shedlock().keepOldProvider() && !properties.inMemory()) {
      throw new InvalidException(
          "holdfast.shedlock.keep-old-provider is set, but the application has no LockProvider bean");
    }
    return provider(beans, null);
  }

  @Bean
  static BeanPostProcessor holdfastOldProviderPostProcessor(BeanFactory beans) {
    return new BeanPostProcessor() {
      @Override
      public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof LockProvider old)
            || bean instanceof HoldfastLockProvider
            || name.equals(BEAN)) {
          return bean;
        }
        if (beans.getBean(HoldfastProperties.class).shedlock().keepOldProvider()) {
          return provider(beans, old);
        }
        System.getLogger("holdfast")
            .log(
                WARNING,
                "jobs use the application's own bean "
                    + name
                    + " instead of the starter's provider: remove it, or set holdfast.shedlock.keep-old-provider=true");
        return bean;
      }
    };
  }

  private static ExtensibleLockProvider provider(BeanFactory beans, @Nullable LockProvider old) {
    String[] early =
        beans.getBean(HoldfastProperties.class).shedlock().earlyTakeover().toArray(String[]::new);
    List<Gate> gates = HAS_JDBC ? DataSourceGate.forJobs(beans) : List.of();
    // The starter cannot know which jobs also send mail, so none is taken over early by default.
    var provider =
        new HoldfastLockProvider(beans.getBean(HoldfastClient.class), name -> gates)
            .withEarlyTakeover(name -> PatternMatchUtils.simpleMatch(early, name));
    if (old != null) {
      provider = provider.withPreviousProvider(HAS_JDBC ? new DetachedLockProvider(old) : old);
    }
    return HAS_JDBC ? new TransactionalLockProvider(provider) : provider;
  }
}
