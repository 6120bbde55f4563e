package holdfast.internal.rpc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.Workers;
import holdfast.internal.config.Settings;
import java.net.InetAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests the choice of servers. Nothing here makes a connection. */
class ServersTest {
  @Test
  void aTokenNeverFollowsTheServiceOffThisMachineWithoutTls(@TempDir Path directory) {
    Servers servers = servers("127.0.0.1:1", directory.resolve("token"));
    assertFalse(servers.follow("192.0.2.1:7433"));
    servers.setMembers(List.of("192.0.2.1:7433", "not an address", "127.0.0.1:2"));
    for (int port : new int[] {2, 1, 2}) {
      servers.unreachable(servers.current());
      assertEquals("127.0.0.1:" + port, servers.current().address.toString());
    }
  }

  @Test
  void membersBehindALoadBalancerAreTriedOnlyOnce() {
    Servers servers = servers("127.0.0.1:1", null);
    servers.setMembers(List.of("127.0.0.1:2", "127.0.0.1:3"));
    servers.failed(servers.current());
    assertEquals(1, servers.current().address.port());

    assertTrue(servers.follow("127.0.0.1:2"));
    assertTrue(servers.current().doubtful);
    servers.timedOut(servers.current());
    assertEquals(1, servers.current().address.port());
    assertFalse(servers.follow("127.0.0.1:2"));
  }

  @Test
  void timeoutsGrowFromTheSecondOne() {
    Servers servers = servers("127.0.0.1:1,127.0.0.1:2", null);
    for (long timeout : new long[] {1, 2, 4, 8, 8}) {
      servers.timedOut(servers.current());
      assertEquals(timeout, servers.stretch(1));
    }
  }

  private static Servers servers(String addresses, Path tokenFile) {
    Duration minute = Duration.ofMinutes(1);
    Settings settings = Settings.load(Map.of(), addresses, minute, minute, null, null, tokenFile);
    Resolver resolver = new Resolver(new Workers(), host -> new InetAddress[0]);
    return new Servers(settings, resolver, new Pool());
  }
}
