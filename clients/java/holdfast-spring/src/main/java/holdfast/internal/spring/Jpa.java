package holdfast.internal.spring;

import java.util.Optional;
import java.util.function.Predicate;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.util.ClassUtils;

/** Loads the classes that need JPA only if it is present. */
public final class Jpa {
  private static final boolean PRESENT =
      Stream.of(
              "jakarta.persistence.EntityManager",
              "org.springframework.orm.jpa.EntityManagerHolder")
          .allMatch(name -> ClassUtils.isPresent(name, Jpa.class.getClassLoader()));

  private Jpa() {}

  /** Returns the persistence contexts of these data sources. */
  public static Optional<PersistenceContexts> contexts(Predicate<DataSource> dataSources) {
    return PRESENT ? Optional.of(new PersistenceContexts(dataSources)) : Optional.empty();
  }
}
