package holdfast.internal.config;

import holdfast.InvalidException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.regex.Pattern;

/**
 * The configured servers.
 *
 * @param addresses their addresses, in order
 * @param http whether a URL's scheme rules TLS out
 * @param https whether a URL's scheme asks for TLS
 */
record ServerList(List<Address> addresses, boolean http, boolean https) {
  private static final int MAX_ADDRESSES = 64;
  private static final List<String> SCHEMES = List.of("", "tcp", "grpc", "http", "https", "grpcs");
  private static final Pattern SEPARATOR = Pattern.compile("[,;" + Input.BLANK + "]+");
  private static final Pattern DATABASE =
      Pattern.compile(
          "(?i)\\b(jdbc:[a-z]|(postgres|postgresql|mysql|mariadb)(\\+\\w+)?://"
              + "|(password|pwd|dbname)\\s*=)");

  static ServerList parse(String setting, String written) {
    // These come before the split, because a password may contain a separator.
    if (DATABASE.matcher(written).find()) {
      throw new InvalidException(
          setting + ": the address is a database's: want the host:port of a Holdfast server");
    }
    if (written.contains("@")) {
      throw new InvalidException(setting + ": an address has credentials: want host:port only");
    }
    List<Address> addresses = new ArrayList<>();
    boolean http = false;
    boolean https = false;
    for (String item : split(written)) {
      int end = item.indexOf("://");
      String scheme = end < 0 ? "" : item.substring(0, end).toLowerCase(Locale.ROOT);
      Address address = parseOne(setting, scheme, end < 0 ? item : item.substring(end + 3));
      if (addresses.contains(address)) {
        throw new InvalidException(setting + " lists " + address + " twice");
      }
      addresses.add(address);
      http |= scheme.equals("http");
      https |= scheme.endsWith("s");
    }
    if (addresses.isEmpty() || addresses.size() > MAX_ADDRESSES) {
      throw new InvalidException(
          setting + " has " + addresses.size() + " addresses: want 1 to " + MAX_ADDRESSES);
    }
    if (http && https) {
      throw new InvalidException(setting + " mixes http and https: use one scheme");
    }
    return new ServerList(List.copyOf(addresses), http, https);
  }

  private static List<String> split(String written) {
    String text = Input.clean(written);
    boolean oneIpv6Host = text.matches("\\[[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*]");
    if (text.startsWith("[") && text.endsWith("]") && !oneIpv6Host) {
      text = text.substring(1, text.length() - 1);
    }
    return SEPARATOR.splitAsStream(text).map(Input::clean).filter(item -> !item.isEmpty()).toList();
  }

  private static Address parseOne(String setting, String scheme, String rest) {
    String hostPort = rest.replaceFirst("/+$", "");
    try {
      if (!SCHEMES.contains(scheme)) {
        throw new IllegalArgumentException("has an unknown scheme");
      }
      if (hostPort.matches(".*[/?#@].*")) {
        throw new IllegalArgumentException("has a path, a query or credentials");
      }
      return Address.parse(hostPort);
    } catch (IllegalArgumentException e) {
      // Any part of a malformed address may be a secret, and the cause may quote it.
      throw new InvalidException(
          setting + ": an address " + e.getMessage() + ": want host:port, such as 127.0.0.1:7433");
    }
  }
}
