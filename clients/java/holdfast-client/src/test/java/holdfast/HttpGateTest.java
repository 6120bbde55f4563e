package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPairGenerator;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class HttpGateTest extends ClientFixture {
  private final String lock = name + " grün+100%&";
  private HttpServer api;

  @BeforeEach
  void startApi() throws IOException {
    api = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    api.createContext(
        "/",
        exchange -> {
          exchange.sendResponseHeaders(200, -1);
          exchange.close();
        });
    // The head of this response arrives, but its body never does.
    api.createContext(
        "/stalled",
        exchange -> {
          exchange.sendResponseHeaders(200, 100);
          exchange.getResponseBody().flush();
        });
    api.start();
  }

  @AfterEach
  void stopApi() {
    api.stop(0);
  }

  @Test
  void armingShutsOutTheEarlierHolder() throws Exception {
    try (TestServer proxy = startGate()) {
      URI url = URI.create("http://" + proxy.address() + "/");
      HttpGate gate = new HttpGate(url);
      Grant old = client.acquire(lock, DEFAULTS.arm(gate));
      HttpGate.check(post(url, old.token()));
      revoke(old);
      try (Grant next = other.acquire(lock, DEFAULTS.arm(gate))) {
        HttpResponse<Void> late = post(url, old.token());
        assertEquals(
            "stale", assertThrows(RefusedException.class, () -> HttpGate.check(late)).kind());
        RefusedException refusal = assertThrows(RefusedException.class, () -> gate.arm(old));
        assertTrue(refusal.getMessage().contains("" + next.tokenNumber()), refusal.getMessage());
      }
    }
  }

  @Test
  void aGateWithAnAudienceGetsASignedToken(@TempDir Path directory) throws Exception {
    byte[] key =
        KeyPairGenerator.getInstance("Ed25519").generateKeyPair().getPrivate().getEncoded();
    Path file = directory.resolve("signing.pem");
    Files.write(
        file,
        List.of(
            "-----BEGIN PRIVATE KEY-----",
            Base64.getEncoder().encodeToString(key),
            "-----END PRIVATE KEY-----"));
    try (TestServer signer = TestServer.start("--sequencer-key", file.toString());
        TestServer proxy =
            startGate("--audience=shop", "--sequencer-keys=http://" + signer.address());
        HoldfastClient holder = builder().environment(signer.environment()).build()) {
      URI url = URI.create("http://" + proxy.address());
      HttpGate gate = new HttpGate(url);
      assertThrows(RefusedException.class, () -> holder.acquire(lock, DEFAULTS.arm(gate)));
      try (Grant grant = holder.acquire(lock, DEFAULTS.arm(gate.withAudience("shop")))) {
        assertEquals(200, post(url, grant.sign("shop")).statusCode());
      }
    }
  }

  @Test
  void aServerWithoutAGateIsNotArmed() {
    for (String path : List.of("/", "/stalled")) {
      LockOptions options = DEFAULTS.arm(new HttpGate(URI.create(apiUrl() + path)));
      Exception error =
          assertThrows(UnavailableException.class, () -> client.acquire(lock, options));
      assertTrue(error.getMessage().contains("is a gate served there?"), error.getMessage());
      awaitFree(lock);
    }
  }

  @Test
  void anApplicationsGateCanFallBackAtOnce() throws Exception {
    AtomicInteger attempts = new AtomicInteger();
    api.createContext(
        "/down",
        exchange -> {
          attempts.incrementAndGet();
          exchange.getRequestBody().readAllBytes();
          exchange.sendResponseHeaders(503, -1);
          exchange.close();
        });
    HttpGate down = new HttpGate(URI.create(apiUrl() + "/down"));
    Gate wrapper = grant -> assertThrows(UnavailableException.class, () -> down.arm(grant));
    client.acquire(lock, DEFAULTS.arm(wrapper)).close();
    assertEquals(1, attempts.get());
  }

  @Test
  void wrongUrlsAreRefused() {
    for (String url : List.of("shop:80", "ftp://shop", "http://u:p@shop", "http://shop?a", "/x")) {
      assertThrows(InvalidException.class, () -> new HttpGate(URI.create(url)), url);
    }
  }

  private String apiUrl() {
    return "http://127.0.0.1:" + api.getAddress().getPort();
  }

  private TestServer startGate(String... flags) {
    List<String> command = new ArrayList<>(List.of("gate", "http", "--lock", lock));
    command.addAll(
        List.of(
            "--upstream=" + apiUrl(), "--upstream-max-request=1m", "--marks=marks", "--control=c"));
    command.addAll(List.of(flags));
    return TestServer.startCommand(command.toArray(String[]::new));
  }

  private static HttpResponse<Void> post(URI url, String token) throws Exception {
    HttpRequest request =
        HttpRequest.newBuilder(url)
            .version(HttpClient.Version.HTTP_1_1)
            .header("Fencing-Token", token)
            .POST(HttpRequest.BodyPublishers.noBody())
            .build();
    return HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.discarding());
  }
}
