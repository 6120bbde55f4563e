package holdfast.boot;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.Properties;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.util.ClassUtils;

/** Reaches a pool's database without starting the pool, which would open all its connections. */
final class SingleConnections {
  private static final boolean HAS_HIKARI =
      ClassUtils.isPresent(
          "com.zaxxer.hikari.HikariDataSource", SingleConnections.class.getClassLoader());

  @FunctionalInterface
  interface Work {
    boolean run(DataSource dataSource) throws SQLException;
  }

  private SingleConnections() {}

  /** Runs work that needs one connection, on the pool or on a stand-in with the same settings. */
  static boolean use(DataSource pool, Work work) throws SQLException {
    if (HAS_HIKARI && Hikari.isBehind(pool)) {
      return Hikari.use(pool, work);
    }
    // The other pools are optional too, and are known by their public properties.
    BeanWrapper bean = new BeanWrapperImpl(pool);
    if (number(bean, "initialSize") <= 1 && number(bean, "minIdle") <= 1) {
      return work.run(pool);
    }
    if (bean.isReadableProperty("dbProperties")) { // Tomcat
      return work.run(
          number(bean, "poolSize") > 0 ? pool : unpooled(bean, "poolProperties.", "dbProperties"));
    }
    if (bean.isReadableProperty("inited")) { // Druid
      return work.run(
          Boolean.TRUE.equals(bean.getPropertyValue("inited"))
              ? pool
              : unpooled(bean, "", "connectProperties"));
    }
    // DBCP does not show its driver's properties, and a login without them might lack TLS.
    if (number(bean, "numIdle") + number(bean, "numActive") == 0) {
      throw new SQLException("its pool has not been started");
    }
    return work.run(pool);
  }

  private static DataSource unpooled(BeanWrapper pool, String prefix, String driverProperties) {
    var direct = new DriverManagerDataSource();
    direct.setUrl((String) pool.getPropertyValue(prefix + "url"));
    direct.setUsername((String) pool.getPropertyValue(prefix + "username"));
    direct.setPassword((String) pool.getPropertyValue(prefix + "password"));
    direct.setCatalog((String) pool.getPropertyValue(prefix + "defaultCatalog"));
    direct.setConnectionProperties((Properties) pool.getPropertyValue(prefix + driverProperties));
    return direct;
  }

  private static int number(BeanWrapper pool, String name) {
    return pool.isReadableProperty(name) && pool.getPropertyValue(name) instanceof Integer value
        ? value
        : 0;
  }

  /** This class is loaded only if the application has Hikari. */
  private static final class Hikari {
    static boolean isBehind(DataSource dataSource) {
      return DataSourceUnwrapper.unwrap(dataSource, HikariDataSource.class) != null;
    }

    static boolean use(DataSource dataSource, Work work) throws SQLException {
      HikariDataSource pool = DataSourceUnwrapper.unwrap(dataSource, HikariDataSource.class);
      if (pool.isClosed()) {
        return false;
      }
      if (pool.isRunning() && pool.getHikariPoolMXBean().getIdleConnections() > 0) {
        return work.run(dataSource);
      }
      try (var copy = new HikariDataSource()) {
        pool.copyStateTo(copy);
        copy.setUsername(pool.getUsername());
        copy.setPassword(pool.getPassword()); // a subclass may compute it
        copy.setPoolName("holdfast-takeover");
        copy.setMinimumIdle(1);
        copy.setMaximumPoolSize(1);
        copy.setRegisterMbeans(false);
        copy.setHealthCheckRegistry(null);
        // Hikari refuses either setter while the other property is set.
        if (copy.getMetricRegistry() == null) {
          copy.setMetricsTrackerFactory(null);
        } else {
          copy.setMetricRegistry(null);
        }
        return work.run(copy);
      }
    }
  }
}
