package holdfast.boot;

import holdfast.Gate;
import java.util.Set;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;

/** Fences the application's data sources, unless it uses {@link FencedTransactions}. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(name = "org.springframework.jdbc.datasource.DelegatingDataSource")
@ConditionalOnMissingBean(type = "holdfast.spring.FencedTransactions")
final class FencingConfiguration {
  @Bean
  static FencingPostProcessor holdfastFencingPostProcessor(
      Environment environment, ConfigurableListableBeanFactory beans) {
    // A post-processor must not depend on other beans, so it binds its own copy.
    Binder binder = Binder.get(environment);
    var settings = binder.bindOrCreate("holdfast.fencing", HoldfastProperties.Databases.class);
    var legacy =
        binder
            .bind("holdfast.legacy", Bindable.setOf(HoldfastProperties.Legacy.class))
            .orElseGet(Set::of);
    return new FencingPostProcessor(
        new DataSourceGate(settings, legacy, beans),
        beans,
        !legacy.contains(HoldfastProperties.Legacy.EXECUTORS));
  }

  @Bean
  @ConditionalOnMissingBean
  Gate holdfastGate(FencingPostProcessor processor) {
    return processor.gate().outsideTransactions();
  }
}
