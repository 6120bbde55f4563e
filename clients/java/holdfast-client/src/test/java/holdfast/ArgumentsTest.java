package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestServer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class ArgumentsTest extends ClientFixture {
  private static final String ORIGIN = "@" + "a".repeat(32) + "." + "b".repeat(16);

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      quoteCharacter = '`',
      textBlock =
          """
          ``                          | [127.0.0.1:7433]
          db                          | [db:7433]
          [::1]                       | [[::1]:7433]
          "a:1; B:2 ,[::1]:3,"        | [a:1, b:2, [::1]:3]
          ["a:1", 'http://b:2/']      | [a:1, b:2]
          https://grün.test:443       | [xn--grn-ioa.test:443]
          """)
  void addressesAreReadAsByTheCli(String written, String addresses) {
    HoldfastClient made = connect(builder().environment(Map.of("HOLDFAST_SERVER", written)));
    assertEquals("HoldfastClient" + addresses, made.toString());
  }

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      textBlock =
          """
          HOLDFAST_SERVER          | a:0                     | no port
          HOLDFAST_SERVER          | :7433                   | no host
          HOLDFAST_SERVER          | 7433                    | invalid host
          HOLDFAST_SERVER          | [zz::1]:1               | invalid host
          HOLDFAST_SERVER          | a:1,a:1                 | twice
          HOLDFAST_SERVER          | redis://a:1             | unknown scheme
          HOLDFAST_SERVER          | http://u:secret@a:1     | credentials
          HOLDFAST_SERVER          | http://a:1,https://b:1  | mixes
          HOLDFAST_CA              | /missing/ca.pem         | cannot be read
          HOLDFAST_CA              | $UNSET/ca.pem           | is not set
          HOLDFAST_CERT            | cert.pem                | must be set together
          HOLDFAST_SERVICE_DOMAIN  | abc                     | 32 hexadecimal digits
          """)
  void wrongSettingsFailAtOnce(String variable, String value, String cause) {
    HoldfastClient.Builder builder = builder().environment(Map.of(variable, value));
    String message = assertThrows(InvalidException.class, builder::build).getMessage();
    assertTrue(message.contains(variable) && message.contains(cause), message);
    assertFalse(message.contains("secret"), message);
  }

  @Test
  void tokenFilesAreCheckedAndNeverShown(@TempDir Path directory) throws Exception {
    Path file = directory.resolve("token");
    HoldfastClient.Builder builder = builder().authTokenFile(file);
    for (String text : List.of("", "secret\nsecret2", "sec ret", "name:")) {
      Files.writeString(file, text);
      assertFalse(
          assertThrows(InvalidException.class, builder::build).getMessage().contains("sec"));
    }
    Files.writeString(file, "# mine\r\nname:secret\r\n", StandardCharsets.UTF_16);
    connect(builder);
    assertInvalid("unencrypted", builder.servers("remote.test:7433")::build);
  }

  // The quotes were sent as a part of the token, which then never matched.
  @Test
  void quotesOfAnEnvFileAreNoPartOfAnAddressPathOrToken(@TempDir Path directory) throws Exception {
    String secret = "0123456789abcdef".repeat(2);
    String policy =
        "roles: {all: [{allow: [operate, lock], locks: ['*']}]}\n"
            + "identities: {job: {roles: [all], tokens: [%s]}}".formatted(secret);
    Path file = directory.resolve("token");
    try (TestServer guarded = TestServer.start()) {
      guarded.cli(
          "auth", "apply", Files.writeString(directory.resolve("policy"), policy).toString());
      Map<String, String> quoted =
          Map.of(
              "HOLDFAST_SERVER",
              '"' + guarded.address() + '"',
              "HOLDFAST_AUTH_TOKEN_FILE",
              "'" + file + "'");
      for (String line : List.of("%s", "\"%s\"", "job:'%s'", "\"job:%s\"")) {
        Files.writeString(file, line.formatted(secret));
        try (HoldfastClient own = builder().environment(quoted).build()) {
          assertTrue(own.tryWithLock(name, DEFAULTS, Grant::check), line);
        }
      }
    }
  }

  @Test
  void hugeValueIsRefusedByItsCauseAndNotRepeated() {
    String huge = "a.".repeat(1 << 19);
    Map<Executable, String> causes =
        Map.of(
            () -> DEFAULTS.onceFor(huge),
            "onceFor has 1048576 bytes",
            () -> client.acquire(huge),
            "has 1048576 bytes",
            () -> builder().label(huge).build(),
            "label is longer",
            () -> builder().servers(huge + "a", huge + "a").build(),
            "address is longer",
            builder().environment(Map.of("HOLDFAST_CA", huge + "pem"))::build,
            "HOLDFAST_CA is longer",
            builder().environment(Map.of("HOLDFAST_CA", "$" + "A".repeat(1 << 20) + "/ca.pem"))
                ::build,
            "is not set",
            builder().authTokenFile(Path.of("/tmp", huge))::build,
            "authTokenFile is longer");
    causes.forEach(
        (call, cause) -> {
          String message = assertThrows(InvalidException.class, call).getMessage();
          assertTrue(message.length() < 300 && message.contains(cause), cause);
        });
  }

  @ParameterizedTest
  @ValueSource(strings = {"s3cr3t", "ann:s3cr3t", "/s3cr3t/x+y=", "x/s3cr3t", "x$s3cr3t"})
  void tokenInPlaceOfItsPathIsNeverShown(String token) {
    for (HoldfastClient.Builder builder :
        List.of(
            builder().authTokenFile(Path.of(token)),
            builder().environment(Map.of("HOLDFAST_AUTH_TOKEN_FILE", token)),
            builder().environment(Map.of("HOLDFAST_OPERATOR_TOKEN_FILE", token)))) {
      InvalidException e = assertThrows(InvalidException.class, builder::build);
      assertTrue(e.getMessage().contains("not the secret itself"), e.getMessage());
      assertFalse((e + " " + e.getCause()).contains("s3cr3t"), e.getMessage());
    }
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "postgres://ann:s3cr3t@db/shop",
        "redis://db:1/s3cr3t",
        "ann:s3cr3t",
        "s3cr3t0123456789012345678901234567890123456789012345678901234567",
        "-----BEGIN PRIVATE KEY-----\ns3cr3t/x=\n-----END PRIVATE KEY-----"
      })
  void secretInTheWrongPlaceIsNeverShown(String secret) {
    Map<String, String> key =
        Map.of("HOLDFAST_CA", "system", "HOLDFAST_CERT", "/dev/null", "HOLDFAST_KEY", secret);
    List<Executable> calls =
        List.of(
            () -> builder().servers(secret).build(),
            () -> builder().label(secret + "\n").build(),
            builder().environment(key)::build,
            builder().environment(Map.of("HOLDFAST_CA", secret))::build,
            builder().environment(Map.of("HOLDFAST_SERVICE_DOMAIN", secret))::build,
            () -> Token.parse(secret));
    for (Executable call : calls) {
      for (Throwable e = assertThrows(HoldfastException.class, call); e != null; e = e.getCause()) {
        assertFalse(e.toString().contains("s3cr3t"), e.toString());
      }
    }
  }

  @Test
  void unarmedRefusalSaysHowToArm() {
    Executable check = () -> HttpGate.checkHeader("unarmed");
    String message = assertThrows(RefusedException.class, check).getMessage();
    assertTrue(message.contains("LockOptions.arm, and read only after"), message);
  }

  @Test
  void mistypedTokenPathIsShown(@TempDir Path directory) {
    assertInvalid("mistyped", builder().authTokenFile(directory.resolve("mistyped/token"))::build);
    Map<String, String> unset = Map.of("HOLDFAST_AUTH_TOKEN_FILE", "$UNSET_NAME/token");
    assertInvalid("UNSET_NAME", builder().environment(unset)::build);
  }

  @Test
  void wrongOptionsFailBeforeAnyCall() {
    assertInvalid("ttl", builder().ttl(Duration.ofMillis(15))::build);
    assertInvalid("label", builder().label("a\nb")::build);
    assertInvalid("wait", () -> LockOptions.waitAtMost(Duration.ofSeconds(-1)));
    assertInvalid("limit", () -> DEFAULTS.limit(0));
    assertInvalid("exclude", () -> DEFAULTS.limit(2).shared());
    assertInvalid("excludes", () -> DEFAULTS.onceFor("a").oncePer(HOUR));
    assertInvalid("maxHold", () -> DEFAULTS.maxHold(Duration.ofNanos(1)));
    assertInvalid("4096", () -> DEFAULTS.value(new byte[4097]));
    assertInvalid("not valid Unicode", () -> client.acquire("a\uD800"));
    assertInvalid("retryFailed", () -> client.acquire(name, DEFAULTS.retryFailed()));
    assertInvalid("excludes", () -> DEFAULTS.skipRunning().retryFailed());
    assertInvalid("excludes", () -> DEFAULTS.retryFailed().skipRunning());
    LockOptions skipping = DEFAULTS.skipRunning();
    assertInvalid("onceFor", () -> client.tryWithLock(name, skipping, Grant::check));
    assertInvalid(
        "runOnceFor", () -> client.runWithLock(name, skipping.onceFor("a"), Grant::check));
    assertInvalid("remember", () -> client.acquire(name, DEFAULTS.remember(HOUR)));
    assertInvalid("0 names", () -> client.acquireAll(List.of(), DEFAULTS));
    assertInvalid("oncePer", () -> client.acquireAll(List.of(name), DEFAULTS.oncePer(HOUR)));
    assertInvalid(
        "own wait", () -> client.acquireAll(Map.of(name, LockOptions.noWait()), DEFAULTS));
    assertInvalid(
        "only a wait", () -> client.acquireAll(Map.of(name, DEFAULTS), DEFAULTS.shared()));
    assertInvalid("only gates", () -> client.asLock(name, DEFAULTS.shared()));
    assertInvalid("only gates", () -> client.asLock(name, LockOptions.noWait()));
    assertInvalid("election", () -> client.campaign(name, LockOptions.noWait(), Grant::check));
  }

  @Test
  void theServersTokensAreParsed() throws Exception {
    String lock = name + " ü+*~%😀";
    try (Grant grant = client.acquire(lock, LockOptions.waitForever().limit(2))) {
      Token token = Token.parse(grant.token());
      assertEquals(lock, token.lock());
      assertEquals(grant.token(), token.toString());
      assertInvalid("fencing token", () -> grant.idempotencyKey("pay " + token));
    }
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "0%s.x0.a",
        "01%s.x0.a",
        "9223372036854775808%s.x0.a",
        "1%s.x4294967296.a",
        "1%s.q0.a",
        "1%s.x0.",
        "1%s.x0.a+b",
        "1%s.x0.%%61",
        "1%s.x0.%%FF",
        "1%s.x0.%%0A",
        "1%s.x0.%%",
        "1%s.x0.a\n"
      })
  void onlyCanonicalTokensAreParsed(String format) {
    assertEquals(1, Token.parse("1" + ORIGIN + ".x0.a").number());
    String text = String.format(format, ORIGIN);
    assertEquals("malformed", assertThrows(RefusedException.class, () -> Token.parse(text)).kind());
  }

  @Test
  void refusalsAreFoundBehindWrappers() {
    SQLException batch = new BatchUpdateException();
    RuntimeException wrapper = new RuntimeException(batch);
    batch.initCause(wrapper);
    assertTrue(RefusedException.find(wrapper).isEmpty());
    batch.setNextException(new SQLException("old token", "ZHF15"));
    assertEquals("stale", RefusedException.find(wrapper).orElseThrow().kind());
  }

  private static void assertInvalid(String cause, Executable call) {
    String message = assertThrows(InvalidException.class, call).getMessage();
    assertTrue(message.contains(cause), message);
  }
}
