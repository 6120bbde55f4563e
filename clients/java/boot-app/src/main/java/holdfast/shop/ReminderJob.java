package holdfast.shop;

import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** A job that was written for ShedLock alone. */
@Component
public class ReminderJob {
  private final InvoiceRepository invoices;
  private final String node;

  ReminderJob(InvoiceRepository invoices, @Value("${shop.node}") String node) {
    this.invoices = invoices;
    this.node = node;
  }

  /** Notes on each invoice which node has sent a reminder. */
  @Scheduled(cron = "${shop.schedule}")
  @SchedulerLock(name = "invoices")
  @Transactional
  public void remind() {
    invoices.findAll().forEach(invoice -> invoice.annotate(node));
  }
}
