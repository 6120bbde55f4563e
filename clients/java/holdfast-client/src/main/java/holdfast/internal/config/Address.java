package holdfast.internal.config;

import java.net.IDN;
import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.UnknownHostException;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The address of a server.
 *
 * @param host a name in ASCII, or an IP address without brackets
 * @param port its client port
 */
public record Address(String host, int port) {
  private static final int DEFAULT_PORT = 7433;
  private static final int MAX_CHARS = 300; // a name has up to 253
  private static final Pattern HOST_PORT =
      Pattern.compile("(?:\\[([^\\[\\]]+)]|([\\p{L}\\p{M}\\p{N}_.-]*))(?::([^:]*))?");
  private static final Pattern IPV4 =
      Pattern.compile("((25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)(\\.(?!$)|$)){4}");

  /**
   * Parses {@code host} or {@code host:port}.
   *
   * @throws IllegalArgumentException with the rest of a sentence that starts with the address
   */
  public static Address parse(String text) {
    if (text.length() > MAX_CHARS) {
      throw new IllegalArgumentException("is longer than " + MAX_CHARS + " characters");
    }
    Matcher match = HOST_PORT.matcher(text);
    if (!match.matches()) {
      throw new IllegalArgumentException("has an invalid host");
    }
    String port = match.group(3) == null ? Integer.toString(DEFAULT_PORT) : match.group(3);
    if (!port.matches("[0-9]{1,5}")
        || Integer.parseInt(port) < 1
        || Integer.parseInt(port) > 65535) {
      throw new IllegalArgumentException("has no port from 1 to 65535");
    }
    String host = match.group(1) != null ? checkIpv6(match.group(1)) : checkName(match.group(2));
    return new Address(host, Integer.parseInt(port));
  }

  /** Returns whether the host is an IP address, which needs no lookup. */
  public boolean isLiteral() {
    return host.contains(":") || IPV4.matcher(host).matches();
  }

  /** Returns whether the address certainly stays on this machine. */
  public boolean isLoopback() {
    try {
      return isLiteral()
          ? InetAddress.getByName(host).isLoopbackAddress()
          : host.equals("localhost");
    } catch (UnknownHostException e) {
      return false;
    }
  }

  @Override
  public String toString() {
    return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
  }

  private static String checkIpv6(String host) {
    try {
      new URI("//[" + host + "]").parseServerAuthority();
      return host;
    } catch (URISyntaxException e) {
      throw new IllegalArgumentException("has an invalid host", e);
    }
  }

  private static String checkName(String host) {
    if (host.isEmpty()) {
      throw new IllegalArgumentException("has no host");
    }
    // Java would read a port on its own, or a shortened IPv4 address, as some other address.
    if (host.matches("[0-9.]+") && !IPV4.matcher(host).matches()) {
      throw new IllegalArgumentException("has an invalid host");
    }
    try {
      return IDN.toASCII(host).toLowerCase(Locale.ROOT);
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("has an invalid host", e);
    }
  }
}
