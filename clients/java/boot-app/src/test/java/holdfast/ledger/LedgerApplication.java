package holdfast.ledger;

import holdfast.bank.BankJobs;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Import;
import org.springframework.scheduling.annotation.EnableAsync;

/** An application with ShedLock, and with Boot's defaults for JPA, Hikari and Flyway. */
@SpringBootApplication
@EnableAsync
@EnableSchedulerLock(defaultLockAtMostFor = "30m")
@Import(BankJobs.class)
public class LedgerApplication {}
