package holdfast.boot;

import static java.lang.System.Logger.Level.DEBUG;
import static java.lang.System.Logger.Level.WARNING;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Warns at start of reactive code that locks and gates do not protect. It fails nothing, because
 * such code may be safe for other reasons. Types are named, because their libraries are optional.
 */
final class ReactiveJobs implements SmartInitializingSingleton {
  private static final String LOCKED = "net.javacrumbs.shedlock.spring.annotation.SchedulerLock";
  private static final String R2DBC = "io.r2dbc.spi.ConnectionFactory";
  private static final String CONTINUATION = "kotlin.coroutines.Continuation";
  private static final List<String> PUBLISHERS =
      List.of(
          "org.reactivestreams.Publisher",
          "java.util.concurrent.Flow$Publisher",
          "kotlinx.coroutines.flow.Flow",
          "kotlinx.coroutines.Job",
          "io.reactivex.rxjava3.core.CompletableSource",
          "io.reactivex.rxjava3.core.MaybeSource",
          "io.reactivex.rxjava3.core.ObservableSource",
          "io.reactivex.rxjava3.core.SingleSource",
          "io.smallrye.mutiny.Uni");

  private final ConfigurableListableBeanFactory beans;
  private final HoldfastProperties properties;
  private final List<Class<?>> publishers;

  ReactiveJobs(ConfigurableListableBeanFactory beans, HoldfastProperties properties) {
    this.beans = beans;
    this.properties = properties;
    publishers = load(PUBLISHERS);
  }

  @Override
  public void afterSingletonsInstantiated() {
    if (properties.fencing().mode() != HoldfastProperties.Mode.OFF) {
      for (Class<?> factory : load(List.of(R2DBC))) {
        for (String name : beans.getBeanNamesForType(factory, true, false)) {
          warn("cannot fence the bean " + name + ": R2DBC writes carry no fencing token");
        }
      }
    }
    Set<String> methods = new TreeSet<>();
    for (String name : beans.getBeanNamesForType(Object.class, true, false)) {
      try {
        methods.addAll(findEarlyReturns(name));
      } catch (RuntimeException | LinkageError e) {
        System.getLogger("holdfast").log(DEBUG, "could not read the methods of " + name, e);
      }
    }
    for (String method : methods) {
      warn(
          method
              + " is asynchronous, so its work goes on after its lock is released, and is not"
              + " fenced: make the @SchedulerLock method wait for its work");
    }
  }

  private List<String> findEarlyReturns(String name) {
    Object bean = beans.getSingleton(name);
    // Only the target of an interface's proxy has the annotations. A lazy bean must not be created.
    Class<?> type =
        bean == null || bean instanceof FactoryBean
            ? beans.getType(name, false)
            : AopProxyUtils.ultimateTargetClass(bean);
    if (type == null) {
      return List.of();
    }
    Class<?> own = ClassUtils.getUserClass(type);
    return Stream.of(ReflectionUtils.getAllDeclaredMethods(own))
        .filter(method -> returnsEarly(own, method) && annotations(method).isPresent(LOCKED))
        .map(method -> own.getName() + "." + method.getName())
        .toList();
  }

  private boolean returnsEarly(Class<?> owner, Method method) {
    Class<?> result = method.getReturnType();
    if (Future.class.isAssignableFrom(result) || CompletionStage.class.isAssignableFrom(result)) {
      // An @Async method takes its lock on the executor's thread, and returns a finished future.
      return !annotations(method).isPresent(Async.class)
          && !annotations(owner).isPresent(Async.class);
    }
    Class<?>[] parameters = method.getParameterTypes();
    boolean suspends =
        parameters.length > 0 && parameters[parameters.length - 1].getName().equals(CONTINUATION);
    return suspends || publishers.stream().anyMatch(type -> type.isAssignableFrom(result));
  }

  private List<Class<?>> load(List<String> names) {
    ClassLoader loader = beans.getBeanClassLoader();
    List<Class<?>> present = new ArrayList<>();
    for (String name : names) {
      try {
        present.add(ClassUtils.forName(name, loader));
      } catch (ClassNotFoundException | LinkageError e) {
        // The application does not use that library.
      }
    }
    return present;
  }

  private static MergedAnnotations annotations(AnnotatedElement element) {
    return MergedAnnotations.from(element, MergedAnnotations.SearchStrategy.TYPE_HIERARCHY);
  }

  private static void warn(String message) {
    System.getLogger("holdfast").log(WARNING, message);
  }
}
