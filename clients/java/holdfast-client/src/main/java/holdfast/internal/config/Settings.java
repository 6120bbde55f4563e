package holdfast.internal.config;

import static java.nio.charset.StandardCharsets.US_ASCII;

import holdfast.InvalidException;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * A client's validated settings. Durations are in nanoseconds.
 *
 * @param addresses the configured servers
 * @param credentials where the token and the TLS settings come from
 * @param domain the fence domain that the service must have, or ""
 * @param ttl how long a session outlives its last keepalive
 * @param closeTimeout how long closing the client waits for releases
 * @param label describes the client to others
 * @param host the name of this machine, or ""
 * @param refusal why the client must not use these servers, or ""
 */
public record Settings(
    List<Address> addresses,
    CredentialFiles credentials,
    String domain,
    long ttl,
    long closeTimeout,
    String label,
    String host,
    String refusal) {

  // This omits the variable's value, which may contain a password.
  private static final String ENGINE_IGNORED =
      "HOLDFAST_ENGINE is set, but this client does not read it, and the default server at"
          + " 127.0.0.1:7433 shares no locks with that engine: set HOLDFAST_SERVER, or name the"
          + " servers or the engine in the builder, in holdfast.server or in holdfast.engine-data-source";

  /** Combines a builder's values with the environment. Null selects the default. */
  public static Settings load(
      Map<String, String> environment,
      @Nullable String servers,
      Duration ttl,
      Duration closeTimeout,
      @Nullable String label,
      @Nullable SSLContext sslContext,
      @Nullable Path authTokenFile) {
    Input input = new Input(environment);
    String setting = servers != null ? "servers" : "HOLDFAST_SERVER";
    String written = servers != null ? servers : input.get(setting);
    boolean usesDefault = servers == null && written.isEmpty();
    ServerList list = ServerList.parse(setting, usesDefault ? "127.0.0.1" : written);
    CredentialFiles files = new CredentialFiles(input, authTokenFile, sslContext, list.https());
    if (files.usesTls() && list.http()) {
      throw new InvalidException(
          String.format(
              "%s has an http URL, but %s turns TLS on: use https, or remove the TLS settings",
              setting, sslContext != null ? "sslContext" : "HOLDFAST_CA"));
    }
    for (Address address : list.addresses()) {
      if (!files.protectsToken(address)) {
        throw new InvalidException(
            "refusing to send the token to "
                + address
                + " unencrypted: set HOLDFAST_CA or sslContext, or use an https address");
      }
    }
    Checks.between("ttl", ttl, Duration.ofSeconds(1), Duration.ofDays(1));
    return new Settings(
        list.addresses(),
        files,
        domain(input),
        ttl.toMillis() * Clock.MILLISECOND,
        Clock.nanos(Checks.notNegative("closeTimeout", closeTimeout)),
        label != null ? Checks.label("label", label) : programName(),
        hostName(input),
        usesDefault && !input.get("HOLDFAST_ENGINE").isEmpty() ? ENGINE_IGNORED : "");
  }

  /** Returns the time between keepalives. */
  public long interval() {
    return ttl / 6;
  }

  /** Returns how long before the end of a TTL the client gives up. */
  public static long margin(long ttl) {
    return ttl / 10;
  }

  /** Returns how long a caller waits for a release or a cancellation. */
  public long patience() {
    return Math.max(Clock.SECOND, Math.min(2 * interval(), 10 * Clock.SECOND));
  }

  /** Returns the longest pause between two attempts. */
  public long maxBackoff() {
    return Math.min(interval() / 4, 500 * Clock.MILLISECOND);
  }

  private static String domain(Input input) {
    String domain = Input.clean(input.get("HOLDFAST_SERVICE_DOMAIN")).toLowerCase(Locale.ROOT);
    if (!domain.matches("|(?!0{32})[0-9a-f]{32}")) {
      throw new InvalidException("HOLDFAST_SERVICE_DOMAIN is invalid: want 32 hexadecimal digits");
    }
    return domain;
  }

  /** Returns the main class or jar without the arguments, which may be secret, and the PID. */
  public static String programName() {
    String program = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
    return displayable(program.replaceFirst(".*[/\\\\]", ""))
        + "["
        + ProcessHandle.current().pid()
        + "]";
  }

  // InetAddress.getLocalHost would query DNS.
  private static String hostName(Input input) {
    try (InputStream file = new FileInputStream("/proc/sys/kernel/hostname")) {
      return displayable(new String(file.readNBytes(256), US_ASCII));
    } catch (IOException e) {
      String name = input.get("HOSTNAME");
      return displayable(name.isEmpty() ? input.get("COMPUTERNAME") : name);
    }
  }

  /** Returns as much of a text as a label can show. */
  public static String displayable(String text) {
    String ascii = text.replaceAll("[^ -~]", "");
    return ascii.substring(0, Math.min(ascii.length(), 200));
  }
}
