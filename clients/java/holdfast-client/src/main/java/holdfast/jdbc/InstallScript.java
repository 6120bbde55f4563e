package holdfast.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.InvalidException;
import holdfast.internal.Checks;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;

/** Reads the script that installs the gate's schema. */
final class InstallScript {
  private static final String RESOURCE = "postgresql.sql";

  private InstallScript() {}

  static String forSchema(String schema) {
    // The name also appears in string literals and function bodies, where quoting is not enough.
    if (!requireNonNull(schema, "schema").matches("[a-z_][a-z0-9_]{0,62}")) {
      throw new InvalidException(
          "schema "
              + Checks.quote(schema)
              + " must have 1 to 63 of the characters a-z, 0-9 and _, and not start with a digit");
    }
    try (InputStream script = InstallScript.class.getResourceAsStream(RESOURCE)) {
      String text = new String(requireNonNull(script, RESOURCE).readAllBytes(), UTF_8);
      return text.replace("\"holdfast\"", '"' + schema + '"');
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
