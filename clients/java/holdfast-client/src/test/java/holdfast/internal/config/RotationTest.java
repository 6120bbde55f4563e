package holdfast.internal.config;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestServer;
import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class RotationTest {
  @Test
  void onlyAnAcceptedNewCertificateReplacesTheOldOne(@TempDir Path scratch) {
    String dir = scratch.resolve("cluster").toString();
    TestServer server = TestServer.shared();
    server.cli("cluster", "init", "n1=127.0.0.1", "--dir", dir);
    Input input =
        new Input(
            Map.of(
                "HOLDFAST_CA", dir + "/client/ca.pem",
                "HOLDFAST_CERT", dir + "/client/cert.pem",
                "HOLDFAST_KEY", dir + "/client/key.pem"));
    Rotation rotation = new Rotation(new CredentialFiles(input, null, null, false), text -> {});
    Credentials first = rotation.preferred();

    server.cli("cluster", "cert", "rotate-ca", "--dir", dir);
    Credentials second = rotation.alternative(first);
    assertFalse(rotation.hasReplacedCertificate(first), "the new one is not accepted yet");
    assertFalse(rotation.hasReplacedCertificate(second), "the old one replaces nothing");
    rotation.succeeded(second);
    assertTrue(rotation.hasReplacedCertificate(first));

    server.cli("cluster", "cert", "rotate-ca", "--finish", "--dir", dir);
    rotation.succeeded(rotation.alternative(second));
    assertFalse(rotation.hasReplacedCertificate(second), "only the CA has changed");
  }
}
