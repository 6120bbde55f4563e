package holdfast.boottest;

import static holdfast.testsupport.TestLocks.ON_ENGINE;

import holdfast.HoldfastClient;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestLocks;
import holdfast.testsupport.TestServer;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** Points applications and clients at the service of {@link TestLocks}. */
final class Locks {
  /** The property with the URL of the bean "locks", if that is not the shared database. */
  static final String URL = "tests.locks-url";

  private Locks() {}

  /** Returns the property that selects the service. The application needs {@link #addBean} too. */
  static String property() {
    return ON_ENGINE
        ? "holdfast.engine-data-source=locks"
        : "holdfast.server=" + TestServer.shared().address();
  }

  static HoldfastClient.Builder client() {
    HoldfastClient.Builder builder = HoldfastClient.builder();
    return ON_ENGINE
        ? builder.engine(TestDatabase.shared().jdbcUrl())
        : builder.environment(TestServer.shared().environment());
  }

  /** Adds the engine's data source. Its type is hidden, so that a test finds only its own pools. */
  static void addBean(ConfigurableApplicationContext context) {
    if (!ON_ENGINE) {
      return;
    }
    var source =
        new FactoryBean<Object>() {
          @Override
          public Object getObject() {
            String shared = TestDatabase.shared().jdbcUrl();
            return new DriverManagerDataSource(context.getEnvironment().getProperty(URL, shared));
          }

          @Override
          public Class<?> getObjectType() {
            return Object.class;
          }
        };
    context.getBeanFactory().registerSingleton("locks", source);
  }
}
