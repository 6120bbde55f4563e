package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestServer;
import java.io.InputStream;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class TlsTest extends ClientFixture {
  @TempDir static Path root;
  private static TestServer secure;
  @TempDir Path scratch;

  @BeforeAll
  static void startServer() {
    for (String cluster : List.of("good", "foreign")) {
      TestServer.shared().cli("cluster", "init", "n1=127.0.0.1", "--dir", file(cluster));
    }
    secure = serve(root.resolve("good"), file("good/client/ca.pem"));
  }

  @AfterAll
  static void stopServer() {
    secure.close();
  }

  @Test
  void theFilesOfClusterInitWorkThroughARotationOfTheAuthority() throws Exception {
    String cluster = scratch.resolve("cluster").toString();
    server.cli("cluster", "init", "n1=127.0.0.1", "--dir", cluster);
    try (TestServer own = serve(Path.of(cluster), cluster + "/client/ca.pem");
        TestProxy proxy = new TestProxy(own.address(), TestProxy.Upgrade.PASSES);
        HoldfastClient early =
            builder().environment(own.environment()).servers(proxy.address()).build();
        Grant grant = early.acquire(name)) {
      for (List<String> step : List.of(List.<String>of(), List.of("--finish"))) {
        List<String> command =
            new ArrayList<>(List.of("cluster", "cert", "rotate-ca", "--dir", cluster));
        command.addAll(step);
        server.cli(command.toArray(String[]::new));
        TestServer.until("the server to reload", () -> own.run("lock", "list").status() == 0);
        try (HoldfastClient late = builder().environment(own.environment()).build()) {
          assertEquals(grant.token(), late.inspect(name).holders().get(0).token());
        }
        proxy.switchTo(own.address());
        early.acquire(name + "/after").close();
      }
    }
  }

  // The stream used to keep the first certificate for as long as its session lived.
  @Test
  void theStreamMovesToARenewedCertificate() throws Exception {
    String cluster = scratch.resolve("cluster").toString();
    server.cli("cluster", "init", "n1=127.0.0.1", "--dir", cluster);
    try (TestServer own = serve(Path.of(cluster), cluster + "/client/ca.pem");
        HoldfastClient holder = builder().environment(own.environment()).build();
        Grant grant = holder.acquire(name)) {
      server.cli("cluster", "cert", "rotate-ca", "--dir", cluster);
      TestServer.until(
          "the old certificate to have no connection",
          () -> {
            try {
              holder.inspect(name); // with this TTL, no keepalive offers the new certificate
            } catch (InterruptedException e) {
              throw new AssertionError(e);
            }
            return own.cli("cluster", "status", "--clients")
                .lines()
                .noneMatch(line -> line.matches(".*client CA +127.*open"));
          });
      holder.acquire(name + "/after").close();
      assertTrue(grant.isHeld());
    }
  }

  @ParameterizedTest
  @CsvSource({
    "EC PRIVATE KEY, ecparam -name prime256v1 -genkey",
    "EC PRIVATE KEY, ecparam -name secp521r1 -genkey",
    "RSA PRIVATE KEY, genrsa -traditional",
    "PRIVATE KEY, genpkey -algorithm ed25519"
  })
  void everyCommonFormOfKeyIsAccepted(String kind, String generate) throws Exception {
    openssl(generate + " -out key.pem");
    openssl("req -x509 -key key.pem -subj /CN=app -days 1 -out cert.pem");
    assertTrue(Files.readString(scratch.resolve("key.pem")).contains("BEGIN " + kind));
    Map<String, String> variables =
        Map.of(
            "HOLDFAST_CA", file("good/client/ca.pem"),
            "HOLDFAST_CERT", scratch + "/cert.pem",
            "HOLDFAST_KEY", scratch + "/key.pem");
    try (TestServer own =
            TestServer.start(
                variables,
                "--cert=" + file("good/n1/server.pem"),
                "--key=" + file("good/n1/server.key"),
                "--ca=" + scratch + "/cert.pem");
        HoldfastClient holder = builder().environment(own.environment()).build();
        Grant grant = holder.acquire(name)) {
      assertTrue(grant.isHeld());
    }
  }

  @Test
  void anSslContextReplacesTheFiles() throws Exception {
    openssl(
        "pkcs12 -export -passout pass:secret -out client.p12 -in %s -inkey %s"
            .formatted(file("good/client/cert.pem"), file("good/client/key.pem")));
    char[] password = "secret".toCharArray();
    KeyStore store = KeyStore.getInstance(scratch.resolve("client.p12").toFile(), password);
    try (InputStream ca = Files.newInputStream(root.resolve("good/client/ca.pem"))) {
      store.setCertificateEntry(
          "ca", CertificateFactory.getInstance("X.509").generateCertificate(ca));
    }
    KeyManagerFactory keys = KeyManagerFactory.getInstance("PKIX");
    keys.init(store, password);
    TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    try (Grant grant =
        connect(builder().servers(secure.address()).sslContext(context)).acquire(name)) {
      assertTrue(grant.isHeld());
    }
  }

  // The caller used to open one session after another, whatever its wait.
  @Test
  void anErrorWhileOpeningTheSessionReachesTheCaller() throws Exception {
    InvocationHandler broken =
        (proxy, method, arguments) -> {
          throw new NoClassDefFoundError("the provider is broken");
        };
    Class<?>[] type = {X509TrustManager.class};
    var trust = (TrustManager) Proxy.newProxyInstance(null, type, broken);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, new TrustManager[] {trust}, null);
    assertFails("the provider is broken", builder().servers(secure.address()).sslContext(context));
  }

  @Test
  void aMismatchedKeyFailsWhenTheClientIsBuilt() {
    HoldfastClient.Builder builder = with("HOLDFAST_KEY", file("foreign/client/key.pem"));
    String message = assertThrows(InvalidException.class, builder::build).getMessage();
    assertTrue(message.contains("are not a certificate and its key"), message);
  }

  @Test
  void wrongTlsSettingsAreExplained() {
    assertFails("is not trusted", with("HOLDFAST_CA", file("foreign/client/ca.pem")));
    assertFails("requires a client certificate", with("HOLDFAST_CERT", "", "HOLDFAST_KEY", ""));
    assertFails("requires TLS", builder().servers(secure.address()));
    assertFails("does not speak TLS", with("HOLDFAST_SERVER", server.address()));
  }

  @Test
  void aCertificateForAnotherHostIsRefused() throws Exception {
    openssl(
        "req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -days 1 -subj /CN=other"
            + " -addext subjectAltName=DNS:other.test");
    String cert = scratch + "/cert.pem";
    try (TestServer own =
        TestServer.startCommand("serve", "--cert", cert, "--key", scratch + "/key.pem")) {
      assertFails(
          "is not trusted",
          builder().environment(Map.of("HOLDFAST_SERVER", own.address(), "HOLDFAST_CA", cert)));
    }
  }

  private void assertFails(String cause, HoldfastClient.Builder builder) {
    HoldfastClient wrong = connect(builder);
    String message = assertThrows(HoldfastException.class, () -> wrong.acquire(name)).getMessage();
    assertTrue(message.contains(cause), message);
  }

  private HoldfastClient.Builder with(String... namesAndValues) {
    Map<String, String> variables = new HashMap<>(secure.environment());
    for (int i = 0; i < namesAndValues.length; i += 2) {
      variables.put(namesAndValues[i], namesAndValues[i + 1]);
    }
    return builder().environment(variables);
  }

  private void openssl(String arguments) throws Exception {
    Path log = scratch.resolve("openssl.log");
    Process process =
        new ProcessBuilder(("openssl " + arguments).split(" "))
            .directory(scratch.toFile())
            .redirectError(log.toFile())
            .start();
    assertEquals(0, process.waitFor(), Files.readString(log));
  }

  private static TestServer serve(Path cluster, String ca) {
    return TestServer.start(
        Map.of(
            "HOLDFAST_CA", ca,
            "HOLDFAST_CERT", cluster + "/client/cert.pem",
            "HOLDFAST_KEY", cluster + "/client/key.pem"),
        "--cert=" + cluster + "/n1/server.pem",
        "--key=" + cluster + "/n1/server.key",
        "--ca=" + ca);
  }

  private static String file(String path) {
    return root.resolve(path).toString();
  }
}
