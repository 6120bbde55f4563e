package holdfast.internal.rpc;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.config.Address;
import java.util.Map;
import org.junit.jupiter.api.Test;

class RpcExceptionTest {
  @Test
  void errorsOfTheFirstReleaseAreUnderstoodWithoutTheirHeaders() {
    assertTrue(withoutHeaders("busy", "no").isBusy());
    assertTrue(withoutHeaders("session-lost", "no").isSessionLost());
    assertTrue(withoutHeaders("internal", "unknown").isTransient());
    assertFalse(withoutHeaders("not-found", "no").isTransient());
  }

  private static RpcException withoutHeaders(String kind, String outcome) {
    String body =
        "{\"details\":[{\"debug\":{\"kind\":\"%s\",\"outcome\":\"%s\"}}]}".formatted(kind, outcome);
    return RpcException.ofResponse(
        Address.parse("server"), new HttpConnection.Response(409, Map.of(), body.getBytes(UTF_8)));
  }
}
