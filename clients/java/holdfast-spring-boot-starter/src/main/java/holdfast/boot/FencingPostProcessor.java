package holdfast.boot;

import static java.util.Objects.requireNonNull;

import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.core.Ordered;
import org.springframework.core.task.TaskDecorator;
import org.springframework.core.task.TaskExecutor;
import org.springframework.jdbc.datasource.SmartDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.util.ClassUtils;

/**
 * Wraps each data source, and adapts the beans that run tasks, watch pools or record Batch jobs.
 */
final class FencingPostProcessor implements BeanPostProcessor, SmartInitializingSingleton, Ordered {
  private static final String JOB_REPOSITORY =
      "org.springframework.batch.core.repository.JobRepository";

  private final DataSourceGate gate;
  private final ConfigurableListableBeanFactory beans;
  private final Set<DataSource> wrapped =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));
  private final Set<String> seen = ConcurrentHashMap.newKeySet();
  private final @Nullable Class<?> jobRepository;
  private final @Nullable Class<?> poolMetadata;
  private final @Nullable Class<?> hikari;
  private final boolean decoratesExecutors;

  FencingPostProcessor(
      DataSourceGate gate, ConfigurableListableBeanFactory beans, boolean decoratesExecutors) {
    this.gate = gate;
    this.beans = beans;
    this.decoratesExecutors = decoratesExecutors;
    ClassLoader loader = beans.getBeanClassLoader();
    jobRepository = find(JOB_REPOSITORY, loader);
    poolMetadata =
        find("org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider", loader);
    hikari = find("com.zaxxer.hikari.HikariDataSource", loader);
  }

  private static @Nullable Class<?> find(String name, @Nullable ClassLoader loader) {
    return ClassUtils.isPresent(name, loader) ? ClassUtils.resolveClassName(name, loader) : null;
  }

  DataSourceGate gate() {
    return gate;
  }

  @Override
  public int getOrder() {
    return HIGHEST_PRECEDENCE;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!gate.isEnabled()) {
      return bean;
    }
    if (bean instanceof DataSource dataSource) {
      return wrapBean(dataSource, name);
    }
    if (bean instanceof TaskDecorator && canProxy(bean, name)) {
      return inheriting(bean);
    }
    if (bean instanceof ConfigurableTransactionManager manager) {
      var listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
      listeners.add(gate);
      manager.setTransactionExecutionListeners(listeners);
    } else if (jobRepository != null && jobRepository.isInstance(bean)) {
      var steps = new BatchSteps(bean, jobRepository.getClassLoader());
      gate.fencing().refusals().onLoss(steps::stopCurrent);
      return proxy(bean, steps);
    } else if (hikari != null && poolMetadata != null && poolMetadata.isInstance(bean)) {
      return seeingPools(bean, hikari);
    } else if (decoratesExecutors
        && bean instanceof ExecutorService
        && !(bean instanceof TaskExecutor)) {
      gate.fencing()
          .warn(
              "cannot fence the tasks of the ExecutorService "
                  + name
                  + ": if a job writes through it, use a ThreadPoolTaskExecutor bean instead");
    } else if (decoratesExecutors && !ExecutorBeans.decorate(bean)) {
      gate.fencing()
          .warn("cannot fence the tasks of the bean " + name + ": they cannot be decorated");
    }
    return bean;
  }

  /** Names the data sources that were created too early, or registered as finished objects. */
  @Override
  public void afterSingletonsInstantiated() {
    for (String name : beans.getBeanNamesForType(DataSource.class, false, false)) {
      if (gate.isEnabled()
          && beans.containsSingleton(name)
          && !seen.contains(name)
          && !beans.isFactoryBean(name)) {
        gate.fencing()
            .reportUnfenced("the bean " + name, "it was created before Spring's post-processors");
      }
    }
  }

  private DataSource wrapBean(DataSource bean, String name) {
    seen.add(name);
    if (bean instanceof TransactionAwareDataSourceProxy proxy) {
      // Transaction managers bypass this proxy, and use its target.
      proxy.setTargetDataSource(wrap(requireNonNull(proxy.getTargetDataSource())));
      return bean;
    }
    if (bean instanceof SmartDataSource) {
      gate.fencing().reportUnfenced("the bean " + name, "its users share one connection");
      return bean;
    }
    return canProxy(bean, name) ? wrap(bean) : bean;
  }

  private boolean canProxy(Object bean, String name) {
    Class<?> type = bean.getClass();
    boolean unnamed =
        type.isSynthetic() || Proxy.isProxyClass(type) || Modifier.isPrivate(type.getModifiers());
    if (unnamed || DataSourceFencing.canKeepClass(bean) || isDeclaredAsInterface(name)) {
      return true;
    }
    gate.fencing()
        .reportUnfenced(
            "the bean " + name, "its class cannot be proxied: declare it by its interface");
    return false;
  }

  /** A bean that is another one under a second name must remain the same object. */
  private DataSource wrap(DataSource dataSource) {
    if (wrapped.contains(dataSource)) {
      return dataSource;
    }
    DataSource proxy = gate.fencing().wrap(dataSource);
    wrapped.add(proxy);
    return proxy;
  }

  private boolean isDeclaredAsInterface(String name) {
    return beans.containsBeanDefinition(name)
        && beans.getMergedBeanDefinition(name).getResolvableType().toClass().isInterface();
  }

  /** Boot's meters read a private field of Hikari's data source, which is not set in a proxy. */
  private Object seeingPools(Object provider, Class<?> poolClass) {
    return proxy(
        provider,
        invocation -> {
          Object[] arguments = invocation.getArguments();
          if (arguments.length == 1
              && arguments[0] instanceof DataSource dataSource
              && DataSourceUnwrapper.unwrap(dataSource, poolClass) instanceof DataSource pool
              && wrapped.contains(pool)) {
            arguments[0] = AopProxyUtils.getSingletonTarget(pool);
          }
          return invocation.proceed();
        });
  }

  private static Object inheriting(Object decorator) {
    return proxy(
        decorator,
        invocation -> {
          Object[] arguments = invocation.getArguments();
          if (invocation.getMethod().getName().equals("decorate")
              && arguments.length == 1
              && arguments[0] instanceof Runnable task) {
            // The application's decorator still sees the original task.
            return Grants.passTo(
                task, (Runnable) requireNonNull(invocation.proceed()), role -> Grants.INHERITED);
          }
          return invocation.proceed();
        });
  }

  private static Object proxy(Object target, MethodInterceptor advice) {
    ProxyFactory factory = new ProxyFactory(target);
    factory.setProxyTargetClass(DataSourceFencing.canKeepClass(target));
    factory.addAdvice(advice);
    return factory.getProxy();
  }
}
