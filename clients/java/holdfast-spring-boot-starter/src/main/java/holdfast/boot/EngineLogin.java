package holdfast.boot;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.internal.Checks;
import holdfast.internal.engine.Login;
import java.util.Map;
import java.util.Properties;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.jdbc.datasource.AbstractDriverBasedDataSource;
import org.springframework.util.ClassUtils;

/**
 * Gives the client the login of a data source. The client never borrows from the pool, because a
 * full pool would then cost the locks.
 */
final class EngineLogin {
  private static final boolean HAS_HIKARI =
      ClassUtils.isPresent(
          "com.zaxxer.hikari.HikariDataSource", EngineLogin.class.getClassLoader());
  private static final String OWN_CLIENT =
      "declare a HoldfastClient bean instead, and give its builder's engine the URL and the login";

  /** The properties are read at each login, because passwords rotate. */
  private record Source(@Nullable String url, Supplier<Properties> properties) {}

  private EngineLogin() {}

  static void apply(HoldfastClient.Builder builder, BeanFactory beans, String name) {
    if (!beans.containsBean(name) || !(beans.getBean(name) instanceof DataSource dataSource)) {
      throw refusal(name, "the application has no DataSource bean of that name");
    }
    if (!Takeovers.hasOneTarget(dataSource)) {
      throw refusal(name, "it may lead to several databases: name the bean of one of them");
    }
    Source source = HAS_HIKARI ? Hikari.sourceOf(dataSource) : null;
    if (source == null) {
      source = sourceOfDriver(dataSource);
    }
    // Another pool may hide its driver's properties, and a login without them might lack TLS.
    String url = source == null ? null : source.url();
    if (source == null || url == null) {
      throw refusal(name, "the starter can read only a Hikari pool with a JDBC URL: " + OWN_CLIENT);
    }
    if (!url.startsWith("jdbc:postgresql:")) {
      throw refusal(
          name,
          "its URL does not start with jdbc:postgresql:, and only PostgreSQL can keep the locks: set holdfast.server instead, or holdfast.in-memory in a test; if another driver wraps PostgreSQL's, "
              + OWN_CLIENT);
    }
    builder.engine(url, source.properties());
  }

  private static @Nullable Source sourceOfDriver(DataSource dataSource) {
    var direct = DataSourceUnwrapper.unwrap(dataSource, AbstractDriverBasedDataSource.class);
    if (direct == null) {
      return null;
    }
    return new Source(
        direct.getUrl(),
        () -> {
          Properties login = copy(direct.getConnectionProperties());
          set(login, "user", direct.getUsername());
          set(login, "password", direct.getPassword());
          set(login, Login.SCHEMA, direct.getSchema());
          return login;
        });
  }

  private static Properties copy(@Nullable Map<?, ?> properties) {
    Properties copy = new Properties();
    if (properties != null) {
      properties.forEach((key, value) -> set(copy, key.toString(), value));
    }
    return copy;
  }

  private static void set(Properties properties, String key, @Nullable Object value) {
    if (value != null) {
      properties.setProperty(key, value.toString());
    }
  }

  private static InvalidException refusal(String name, String cause) {
    return new InvalidException(
        "holdfast.engine-data-source is " + Checks.quote(name) + ", but " + cause);
  }

  /** This class is loaded only if the application has Hikari. */
  private static final class Hikari {
    private static final String USES_GETTERS =
        "com.zaxxer.hikari.legacy.supportUserPassDataSourceOverride";

    static @Nullable Source sourceOf(DataSource dataSource) {
      HikariDataSource pool = DataSourceUnwrapper.unwrap(dataSource, HikariDataSource.class);
      if (pool == null) {
        return null;
      }
      // Hikari ignores its URL if it has one of these.
      boolean usesUrl = pool.getDataSource() == null && pool.getDataSourceClassName() == null;
      return new Source(usesUrl ? pool.getJdbcUrl() : null, () -> loginOf(pool));
    }

    private static Properties loginOf(HikariDataSource pool) {
      Properties login = copy(pool.getDataSourceProperties());
      BeanWrapper account = new BeanWrapperImpl(accountOf(pool));
      set(login, "user", account.getPropertyValue("username"));
      set(login, "password", account.getPropertyValue("password"));
      set(login, Login.INITIAL_SQL, pool.getConnectionInitSql());
      set(login, Login.SCHEMA, pool.getSchema());
      return login;
    }

    /**
     * Returns the object from which the pool takes its user and password. Hikari 7 may have a
     * provider. Since Hikari 6, a subclass overrides getCredentials instead of the two getters.
     */
    private static Object accountOf(HikariDataSource pool) {
      if (hasMethod("getCredentialsProvider") && pool.getCredentialsProvider() != null) {
        return pool.getCredentialsProvider().getCredentials();
      }
      return hasMethod("getCredentials") && !Boolean.getBoolean(USES_GETTERS)
          ? pool.getCredentials()
          : pool;
    }

    private static boolean hasMethod(String name) {
      return ClassUtils.hasMethod(HikariDataSource.class, name);
    }
  }
}
