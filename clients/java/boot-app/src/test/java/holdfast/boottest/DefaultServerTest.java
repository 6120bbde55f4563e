package holdfast.boottest;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockOptions;
import holdfast.UnavailableException;
import holdfast.boot.HoldfastAutoConfiguration;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** Tests the client and the starter with settings that were meant for the PostgreSQL engine. */
class DefaultServerTest {
  private static final ApplicationContextRunner STARTER =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class));

  /** Makes four clients, of which only the last must refuse its calls. */
  static final class Program {
    private Program() {}

    public static void main(String[] arguments) {
      Map<String, String> blank = Map.of("HOLDFAST_ENGINE", " ");
      Map<String, String> both = Map.of("HOLDFAST_ENGINE", "x", "HOLDFAST_SERVER", "127.0.0.1");
      for (Map<String, String> environment : List.of(blank, both)) {
        try (HoldfastClient client = HoldfastClient.builder().environment(environment).build()) {
          assertConnects(client);
        }
      }
      STARTER
          .withPropertyValues("holdfast.server=127.0.0.1")
          .run(context -> assertConnects(context.getBean(HoldfastClient.class)));
      STARTER.run(context -> assertRefuses(context.getBean(HoldfastClient.class)));
    }

    private static void assertConnects(HoldfastClient client) {
      assertThatThrownBy(() -> client.acquire("a", LockOptions.waitAtMost(Duration.ofMillis(1))))
          .isInstanceOf(UnavailableException.class);
    }

    private static void assertRefuses(HoldfastClient client) {
      List<ThrowingCallable> calls =
          List.of(
              () -> client.acquire("a"),
              () -> client.inspect("a"),
              () -> client.runOnceFor("a", "monday", Grant::check),
              () -> client.campaign("a", LockOptions.defaults(), Grant::check));
      for (ThrowingCallable call : calls) {
        assertThatThrownBy(call)
            .isInstanceOf(InvalidException.class)
            .hasMessageContainingAll("127.0.0.1:7433", "HOLDFAST_ENGINE", "HOLDFAST_SERVER")
            .hasMessageNotContaining("secret");
      }
    }
  }

  @Test
  void withAnEngineTheDefaultServerIsRefusedAtTheFirstCall() throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    // In an empty network namespace, the default port belongs to nobody else.
    ProcessBuilder builder =
        new ProcessBuilder(
            "unshare",
            "--map-root-user",
            "--net",
            java,
            "-XX:TieredStopAtLevel=1",
            Program.class.getName());
    builder.environment().remove("HOLDFAST_SERVER");
    builder.environment().put("HOLDFAST_ENGINE", "postgres://ann:secret@db/shop");
    builder.environment().put("CLASSPATH", System.getProperty("java.class.path"));
    Process process = builder.redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes(), UTF_8);
    assertThat(process.waitFor()).as(output).isZero();
    assertThat(output).doesNotContain("HOLDFAST_ENGINE", "secret");
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "postgres://ann:secret@db/shop",
        "postgresql+psycopg://ann:secret,secret@db/shop",
        "jdbc:postgresql://db/shop?password=secret",
        "host=db password=secret",
        "redis://:secret;secret@db:1"
      })
  void aDatabaseAddressIsRefusedWithoutItsPassword(String address) {
    STARTER
        .withPropertyValues("holdfast.server=" + address)
        .run(
            context ->
                assertThat(context)
                    .getFailure()
                    .hasMessageNotContaining("secret")
                    .rootCause()
                    .isInstanceOf(InvalidException.class)
                    .hasMessageMatching("holdfast.server: .*(database|credentials).*"));
  }
}
