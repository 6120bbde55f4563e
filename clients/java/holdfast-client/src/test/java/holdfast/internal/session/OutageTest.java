package holdfast.internal.session;

import static holdfast.internal.Clock.SECOND;
import static holdfast.testsupport.TestServer.until;
import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.HoldfastClient;
import holdfast.internal.DefaultClient;
import holdfast.testsupport.TestRelay;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class OutageTest {
  private final TestRelay relay;
  private final HoldfastClient client;
  private final Outage outage;

  OutageTest() throws IOException {
    relay = new TestRelay(TestServer.shared().address());
    relay.cut();
    client = HoldfastClient.builder().environment(Map.of()).servers(relay.address()).build();
    outage = ((DefaultClient) client).sessions().outage;
  }

  @AfterEach
  void close() throws IOException {
    client.close();
    relay.close();
  }

  @Test
  void jobsShareOneDeadlineUntilTheServiceAnswersOrTheApplicationStops() {
    assertEquals(40 * SECOND, outage.deadline(10 * SECOND));
    outage.begin(10 * SECOND);
    outage.begin(20 * SECOND);
    assertEquals(40 * SECOND, outage.deadline(90 * SECOND));
    outage.end();
    assertEquals(120 * SECOND, outage.deadline(90 * SECOND));
    outage.abandon();
    assertEquals(0, outage.deadline(90 * SECOND));
  }

  @Test
  @Tag("full")
  void theEndOfAnOutageIsNoticedWithoutAJob() {
    outage.begin(10 * SECOND);
    relay.forwardTo(TestServer.shared().address());
    until("a new deadline", () -> outage.deadline(90 * SECOND) == 120 * SECOND);
  }
}
