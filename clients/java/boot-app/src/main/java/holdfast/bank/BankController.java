package holdfast.bank;

import jakarta.persistence.EntityManager;
import java.time.Duration;
import java.time.Instant;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Writes the jobs' table without a lock, and takes locks for a worker. */
@RestController
public class BankController {
  private final EntityManager entities;
  private final LockProvider locks;
  private final Queue<SimpleLock> handedOver = new ConcurrentLinkedQueue<>();

  BankController(EntityManager entities, LockProvider locks) {
    this.entities = entities;
    this.locks = locks;
  }

  /** Saves a posting. */
  @PostMapping("/postings")
  @Transactional
  public void post() {
    entities.persist(Posting.of("request"));
  }

  /** Takes a lock that outlives the request. */
  @PostMapping("/interest")
  public void startInterest() {
    var limits =
        new LockConfiguration(Instant.now(), "interest", Duration.ofHours(1), Duration.ZERO);
    handedOver.add(locks.lock(limits).orElseThrow());
  }

  /** Returns the lock that a request has taken. */
  public SimpleLock takeLock() {
    return handedOver.remove();
  }
}
