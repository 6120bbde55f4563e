package holdfast.internal.config;

import holdfast.InvalidException;
import holdfast.internal.Checks;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads environment variables in the spellings that the CLI accepts. */
final class Input {
  static final String BLANK = "\\p{IsWhite_Space}\\p{Cf}";
  static final String SECRET_ADVICE = "want the path of a file, not the secret itself";

  private static final Pattern BLANK_ENDS = Pattern.compile("^[" + BLANK + "]+|[" + BLANK + "]+$");
  private static final Pattern VARIABLE =
      Pattern.compile("\\$(?:([A-Za-z_]\\w*)|\\{([A-Za-z_]\\w*)})");
  private static final Pattern FIRST_DIRECTORY = Pattern.compile("[/\\\\]*[^/\\\\]+[/\\\\]");
  private static final Pattern EXPANDABLE =
      Pattern.compile("(~|\\$[A-Z_][A-Z0-9_]*|\\$\\{\\w+})[/\\\\]");
  private static final List<String> QUOTES = List.of("\"\"", "''", "“”", "‘’");

  private final Map<String, String> environment;

  Input(Map<String, String> environment) {
    this.environment = environment;
  }

  /** Removes white space and invisible formatting from both ends. */
  static String trim(String text) {
    return BLANK_ENDS.matcher(text).replaceAll("");
  }

  /** Trims, and removes the enclosing quotes that env files leave. */
  static String clean(String written) {
    String text = trim(written);
    for (String quotes : QUOTES) {
      if (text.startsWith(quotes.substring(0, 1))
          && text.indexOf(quotes.charAt(1), 1) == text.length() - 1) {
        return trim(text.substring(1, text.length() - 1));
      }
    }
    return text;
  }

  /** Returns a variable as written, or "" if it is blank. */
  String get(String name) {
    String value = environment.getOrDefault(name, "");
    // An env file can leave a byte order mark or a space in the variable's name.
    for (Map.Entry<String, String> entry : environment.entrySet()) {
      if (value.isEmpty() && entry.getKey().contains(name) && trim(entry.getKey()).equals(name)) {
        value = entry.getValue();
      }
    }
    return clean(value).isEmpty() ? "" : value;
  }

  /** Returns the path in a variable. Unless it exists as written, ~ and $NAME are expanded. */
  Path path(String name) {
    String written = get(name);
    try {
      if (Files.exists(Path.of(written), LinkOption.NOFOLLOW_LINKS)) {
        return Path.of(written);
      }
      String path = VARIABLE.matcher(clean(written)).replaceAll(match -> expand(name, match));
      if (path.startsWith("~/")) {
        path =
            environment.getOrDefault("HOME", System.getProperty("user.home")) + path.substring(1);
      }
      return Path.of(path);
    } catch (InvalidPathException e) {
      throw new InvalidException(name + " is not a path: " + e.getReason(), e);
    }
  }

  /** Returns the path of a file with a secret. Errors do not show what may be the secret itself. */
  Path secretPath(String name) {
    try {
      return path(name);
    } catch (InvalidException e) {
      if (!mayBeSecret(get(name))) {
        throw e;
      }
    }
    throw new InvalidException(
        name + " names no file, or has a variable that is not set: " + SECRET_ADVICE);
  }

  /** Returns whether nothing shows that a text is a path. Base64 has slashes too. */
  static boolean mayBeSecret(String text) {
    Matcher firstDirectory = FIRST_DIRECTORY.matcher(clean(text));
    return !new File(text).exists()
        && !(firstDirectory.lookingAt() && new File(firstDirectory.group()).exists())
        && !EXPANDABLE.matcher(clean(text)).lookingAt();
  }

  private String expand(String setting, MatchResult match) {
    String value = clean(get(match.group(1) != null ? match.group(1) : match.group(2)));
    if (value.isEmpty()) {
      throw new InvalidException(
          setting + ": the variable " + Checks.quote(match.group()) + " is not set, or is empty");
    }
    return Matcher.quoteReplacement(value);
  }
}
