package holdfast.internal.rpc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import holdfast.internal.Clock;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The cases that the clients in all languages share. */
class AddressStateTest {
  @Test
  void decisionsAgree() throws IOException {
    Path file = Path.of("../../conformance/testdata/reconnect.json");
    List<Json> cases = Json.parse(Files.readAllBytes(file)).objects("cases");
    assertFalse(cases.isEmpty());
    for (Json c : cases) {
      var state =
          new AddressState(
              nanos(c.text("ttl")),
              nanos(c.text("debt")),
              c.flag("kept"),
              c.flag("refused"),
              c.texts("attempts").stream().map(AddressStateTest::nanos).toList(),
              c.flag("onKept"),
              c.texts("rivals").stream().map(AddressStateTest::nanos).toList());
      var expected = new AddressState.Decision(c.flag("reuse"), nanos(c.text("delay")));
      assertEquals(expected, state.decide(), c.text("name"));
    }
  }

  private static long nanos(String millis) {
    return Long.parseLong(millis) * Clock.MILLISECOND;
  }
}
