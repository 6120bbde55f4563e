package holdfast.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.InvalidException;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.stream.Stream;

/** Reads the scripts that install the gates. */
final class InstallScript {
  private InstallScript() {}

  static String forSchema(String schema) {
    // The name also appears in string literals and function bodies, where quoting is not enough.
    if (!requireNonNull(schema, "schema").matches("[a-z_][a-z0-9_]{0,62}")) {
      throw new InvalidException(
          "schema must have 1 to 63 of the characters a-z, 0-9 and _, and not start with a digit");
    }
    return read("postgresql.sql").replace("\"holdfast\"", '"' + schema + '"');
  }

  /** Splits the script as the mysql program would, since drivers do not know DELIMITER. */
  static List<String> forMySql() {
    String script = read("mysql.sql").replaceAll("(?m)^DELIMITER .*$", "");
    return Stream.of(script.split("//\\R"))
        .map(String::strip)
        .filter(each -> !each.isEmpty())
        .toList();
  }

  private static String read(String resource) {
    try (InputStream script = InstallScript.class.getResourceAsStream(resource)) {
      return new String(requireNonNull(script, resource).readAllBytes(), UTF_8);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
