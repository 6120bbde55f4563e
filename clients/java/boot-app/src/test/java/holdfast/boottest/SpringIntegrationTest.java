package holdfast.boottest;

import static holdfast.testsupport.TestServer.PATIENCE;
import static holdfast.testsupport.TestServer.until;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.LockOptions;
import holdfast.testsupport.TestServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.integration.aggregator.AggregatingMessageHandler;
import org.springframework.integration.aggregator.DefaultAggregatingMessageGroupProcessor;
import org.springframework.integration.channel.QueueChannel;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.store.SimpleMessageStore;
import org.springframework.integration.support.MessageBuilder;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.messaging.Message;

/** Spring Integration's own components, on a lock registry that is one lambda. */
class SpringIntegrationTest {
  private static final int PARTS = 40;
  private static final LockOptions OPTIONS = LockOptions.defaults().releaseBeforeCommit();

  private final String name = TestServer.uniqueName();
  private final HoldfastClient first = connect();
  private final HoldfastClient second = connect();
  private final List<LockRegistryLeaderInitiator> initiators = new ArrayList<>();
  private final ExecutorService threads = Executors.newFixedThreadPool(8);
  private final AtomicInteger deciding = new AtomicInteger();

  @AfterEach
  void stop() {
    initiators.forEach(LockRegistryLeaderInitiator::stop);
    threads.shutdownNow();
    first.close();
    second.close();
  }

  @Test
  void leaderYieldsAfterARevocationAndLeadsAgain() throws InterruptedException {
    Candidate incumbent = campaign(first);
    Grant firstTerm = incumbent.awaitTerm();
    Candidate rival = campaign(second);
    until("the rival to wait", () -> waiters() == 1);

    TestServer.shared().cli("lock", "revoke", name, "--token", firstTerm.token());
    until("the leader to yield", () -> incumbent.revocations.get() == 1);
    Grant rivalTerm = rival.awaitTerm();
    assertFalse(initiators.get(0).getContext().isLeader());
    assertTrue(initiators.get(1).getContext().isLeader());

    initiators.get(1).stop();
    assertTrue(incumbent.awaitTerm().tokenNumber() > rivalTerm.tokenNumber());
    assertTrue(initiators.get(0).getContext().isLeader());
  }

  @Test
  void aggregatorsOfTwoClientsReleaseAGroupOnce() throws Exception {
    SimpleMessageStore store = new SimpleMessageStore();
    QueueChannel output = new QueueChannel();
    List<AggregatingMessageHandler> aggregators =
        List.of(aggregator(first, store, output), aggregator(second, store, output));
    List<Callable<Boolean>> deliveries = new ArrayList<>();
    for (int i = 0; i < PARTS; i++) {
      Message<Integer> part = MessageBuilder.withPayload(i).setCorrelationId(name).build();
      AggregatingMessageHandler aggregator = aggregators.get(i % 2);
      deliveries.add(Executors.callable(() -> aggregator.handleMessage(part), true));
    }
    for (Future<Boolean> delivery : threads.invokeAll(deliveries)) {
      delivery.get();
    }

    assertEquals(PARTS, Set.copyOf((Collection<?>) output.receive(0).getPayload()).size());
    assertNull(output.receive(0));
  }

  private AggregatingMessageHandler aggregator(
      HoldfastClient client, SimpleMessageStore store, QueueChannel output) {
    var handler =
        new AggregatingMessageHandler(new DefaultAggregatingMessageGroupProcessor(), store);
    handler.setLockRegistry(key -> client.asLock(key.toString(), OPTIONS));
    handler.setOutputChannel(output);
    handler.setReleaseStrategy(
        group -> {
          assertEquals(1, deciding.incrementAndGet());
          assertEquals(1, Grant.allCurrent().size());
          deciding.decrementAndGet();
          return group.size() == PARTS;
        });
    return handler;
  }

  private Candidate campaign(HoldfastClient client) {
    Candidate candidate = new Candidate(name);
    var initiator =
        new LockRegistryLeaderInitiator(key -> client.asLock(key.toString(), OPTIONS), candidate);
    // The heartbeat is also the wait for the lock. A long one keeps the rival in the queue.
    initiator.setHeartBeatMillis(initiators.isEmpty() ? 100 : PATIENCE.toMillis());
    initiators.add(initiator);
    initiator.start();
    return candidate;
  }

  private int waiters() {
    try {
      return first.inspect(name).waiters();
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private static HoldfastClient connect() {
    return HoldfastClient.builder()
        .environment(TestServer.shared().environment())
        .ttl(Duration.ofSeconds(10))
        .build();
  }

  private static final class Candidate extends DefaultCandidate {
    final BlockingQueue<Grant> terms = new LinkedBlockingQueue<>();
    final AtomicInteger revocations = new AtomicInteger();

    Candidate(String role) {
      super("candidate", role);
    }

    @Override
    public void onGranted(Context context) {
      terms.add(Grant.current(context.getRole()));
    }

    @Override
    public void onRevoked(Context context) {
      revocations.incrementAndGet();
    }

    Grant awaitTerm() throws InterruptedException {
      Grant term = terms.poll(PATIENCE.toSeconds(), SECONDS);
      assertNotNull(term, "the candidate did not become the leader");
      return term;
    }
  }
}
