package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import holdfast.testsupport.TestServer;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

class ConnectionTest extends ClientFixture {
  @ParameterizedTest
  @EnumSource
  void locksWorkWhateverAProxyDoesWithTheUpgrade(TestProxy.Upgrade upgrade) throws Exception {
    try (TestProxy proxy = new TestProxy(server.address(), upgrade);
        HoldfastClient proxied = builder().servers(proxy.address()).build()) {
      Background<Grant> waiter;
      try (Grant held = other.acquire(name)) {
        waiter = new Background<>(() -> proxied.acquire(name));
        awaitWaiters(1);
        proxy.switchTo(server.address());
      }
      waiter.result().close();
      awaitFree(name);
      assertTrue(proxy.upgrades.get() > 0);
    }
  }

  @Test
  @Tag("full")
  void moreThanAThousandWaitsDoNotStopRenewal() throws Exception {
    HoldfastClient attentive = attentiveClient();
    List<Background<Long>> waiters = new ArrayList<>();
    try (Grant held = attentive.acquire(name)) {
      for (int i = 0; i < 1100; i++) {
        waiters.add(
            new Background<>(
                () -> attentive.withLock(name, DEFAULTS.shared(), Grant::tokenNumber)));
      }
      awaitWaiters(waiters.size());
      assertTrue(Renewals.awaitNext(held));
    }
    for (Background<Long> waiter : waiters) {
      assertTrue(waiter.result() > 0);
    }
  }

  // Each unary wait used to take a thread and a connection, until none of them was served.
  @Test
  void unaryWaitsForOneLockQueueInTheClient() throws Exception {
    try (TestProxy proxy = new TestProxy(server.address(), TestProxy.Upgrade.REFUSES);
        HoldfastClient proxied = builder().servers(proxy.address()).build()) {
      List<Background<Long>> waiters = new ArrayList<>();
      try (Grant held = other.acquire(name)) {
        for (int i = 0; i < 150; i++) {
          waiters.add(new Background<>(() -> proxied.withLock(name, DEFAULTS, Grant::tokenNumber)));
        }
        awaitWaiters(64);
        proxied.acquire(name + "/other").close();
        LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(100));
        assertThrows(BusyException.class, () -> proxied.acquire(name, brief));
        assertEquals(64, state(name).waiters());
      }
      for (Background<Long> waiter : waiters) {
        assertTrue(waiter.result() > 0);
      }
    }
  }

  @Test
  void aFrozenServerIsUnavailableAndNeverBusy() throws Exception {
    try (TestServer own = TestServer.start();
        HoldfastClient paused = builder().environment(own.environment()).build()) {
      Grant anchor = paused.acquire(name + "/anchor");
      own.pause();
      LockOptions brief = LockOptions.waitAtMost(Duration.ofMillis(100));
      assertThrows(UnavailableException.class, () -> paused.tryAcquire(name, brief));
      own.resume();
      paused.acquire(name).close();
      anchor.release();
    }
  }

  @Test
  void aReplacedServiceIsAdoptedOnlyWithoutASession() throws Exception {
    try (TestServer replacement = TestServer.start();
        TestProxy proxy = new TestProxy(server.address(), TestProxy.Upgrade.PASSES);
        HoldfastClient idle = builder().servers(proxy.address()).build();
        HoldfastClient holder = builder().servers(proxy.address()).build()) {
      idle.inspect(name);
      Grant old = holder.acquire(name);
      proxy.switchTo(replacement.address());

      Background<LockInfo> refused = new Background<>(() -> holder.inspect(name));
      try (Grant fresh = idle.acquire(name)) {
        assertNotEquals(Token.parse(old.token()).domain(), Token.parse(fresh.token()).domain());
      }
      assertTrue(refused.failure().getMessage().contains("another lock service"));
      idle.close();
      proxy.switchTo(server.address());
      old.close();
    }
  }

  @Test
  void aClosedPortIsNamed() throws Exception {
    try (Socket bound = new Socket()) {
      bound.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
      String address = "127.0.0.1:" + bound.getLocalPort();
      HoldfastClient lost = connect(builder().servers(address));
      String message =
          assertThrows(UnavailableException.class, () -> lost.acquire(name)).getMessage();
      assertTrue(message.contains(address + ": Connection refused"), message);
    }
  }

  @Test
  void anotherKindOfServerFailsAtTheFirstAnswer() throws Exception {
    List<String> paths = new ArrayList<>();
    HttpServer web =
        HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    web.createContext(
        "/",
        exchange -> {
          paths.add(exchange.getRequestURI().getPath());
          exchange.sendResponseHeaders(404, 0);
          exchange.close();
        });
    web.start();
    try {
      HoldfastClient wrong = connect(builder().servers("127.0.0.1:" + web.getAddress().getPort()));
      Exception error =
          assertThrows(
              UnavailableException.class, () -> wrong.campaign(name, DEFAULTS, Grant::check));
      assertTrue(error.getMessage().contains("is it a Holdfast server?"), error.getMessage());
    } finally {
      web.stop(0);
    }
    assertEquals(List.of("/holdfast.v1.LockService/GetStatus"), paths.stream().distinct().toList());
  }
}
