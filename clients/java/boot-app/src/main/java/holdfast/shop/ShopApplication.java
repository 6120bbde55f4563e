package holdfast.shop;

import holdfast.HoldfastClient;
import holdfast.jdbc.PostgresGate;
import holdfast.shedlock.HoldfastLockProvider;
import holdfast.spring.FencedTransactions;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;

/** The only class of the application that knows of Holdfast. */
@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
public class ShopApplication {
  /** Runs the application. */
  public static void main(String[] arguments) {
    SpringApplication.run(ShopApplication.class, arguments);
  }

  @Bean
  HoldfastClient holdfastClient(
      @Value("${holdfast.server}") String server, @Value("${holdfast.ttl}") Duration ttl) {
    return HoldfastClient.builder().servers(server).ttl(ttl).build();
  }

  @Bean
  PostgresGate gate(DataSource dataSource) {
    return new PostgresGate(dataSource)
        .withIdleLimit(Duration.ofMinutes(5))
        .withPoolWait(Duration.ofMinutes(1));
  }

  @Bean
  LockProvider lockProvider(HoldfastClient client, PostgresGate gate) {
    return new HoldfastLockProvider(client, name -> List.of(gate));
  }

  @Bean
  FencedTransactions fencing(PostgresGate gate) {
    return new FencedTransactions(gate);
  }
}
