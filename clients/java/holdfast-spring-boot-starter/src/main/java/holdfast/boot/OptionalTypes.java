package holdfast.boot;

import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ClassUtils;

/** Finds types by name, because the application may lack their libraries. */
final class OptionalTypes {
  private OptionalTypes() {}

  static Optional<Class<?>> find(ConfigurableListableBeanFactory beans, String name) {
    try {
      return Optional.of(ClassUtils.forName(name, beans.getBeanClassLoader()));
    } catch (ClassNotFoundException | LinkageError e) {
      return Optional.empty();
    }
  }

  /** Returns the names of the beans that have one of these types. It creates none of them. */
  static List<String> beansOf(ConfigurableListableBeanFactory beans, String... types) {
    return Stream.of(types)
        .flatMap(name -> find(beans, name).stream())
        .flatMap(type -> Stream.of(beans.getBeanNamesForType(type, true, false)))
        .toList();
  }
}
