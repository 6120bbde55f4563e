package holdfast.bank;

import com.zaxxer.hikari.HikariDataSource;
import java.util.Map;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.flywaydb.core.Flyway;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.context.annotation.Profile;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.transaction.annotation.EnableTransactionManagement;

/** Has two tenants behind lazy routing, and a second pool for the first tenant's database. */
@SpringBootApplication
@EnableAsync
@EnableTransactionManagement // declared first, it puts a job's transaction around its lock
@EnableSchedulerLock(defaultLockAtMostFor = "30m")
public class BankApplication {
  /** The tenant whose database the thread uses. */
  public static final ThreadLocal<String> TENANT = ThreadLocal.withInitial(() -> "north");

  @Bean
  @Primary
  DataSource dataSource(
      @Qualifier("northPool") HikariDataSource north,
      @Value("${bank.south}") String southUrl,
      @Value("${spring.flyway.locations}") String[] migrations) {
    DataSource south = new DriverManagerDataSource(southUrl); // not a bean
    Flyway.configure()
        .dataSource(south)
        .locations(migrations)
        .baselineOnMigrate(true)
        .load()
        .migrate();
    var routing =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return TENANT.get();
          }
        };
    routing.setTargetDataSources(Map.of("north", north, "south", south));
    routing.afterPropertiesSet();
    return new TransactionAwareDataSourceProxy(new LazyConnectionDataSourceProxy(routing));
  }

  @Bean
  HikariDataSource northPool(@Value("${bank.north}") String url) {
    return pool(url);
  }

  @Bean
  HikariDataSource reportPool(@Value("${bank.north}") String url) {
    HikariDataSource pool = pool(url);
    pool.setAutoCommit(false);
    return pool;
  }

  @Bean
  @Profile("jdbc-provider")
  LockProvider lockProvider(@Qualifier("northPool") DataSource north) {
    return new JdbcTemplateLockProvider(north);
  }

  private static HikariDataSource pool(String url) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMinimumIdle(0);
    return pool;
  }
}
