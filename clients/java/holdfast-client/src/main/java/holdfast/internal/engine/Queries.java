package holdfast.internal.engine;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;
import static java.util.stream.Collectors.joining;

import holdfast.InvalidException;
import holdfast.internal.Checks;
import holdfast.internal.rpc.Json;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Fills in the generated SQL. Every argument becomes a quoted literal. */
public final class Queries {
  private static final Pattern CHOICE = Pattern.compile("\\{\\{(\\w+)}}");
  private static final Pattern PUNCTUATION = Pattern.compile("[\\p{ASCII}&&[^\\w-]]");
  private static final int MAX_ROLE_BYTES = 63;
  private static final Map<String, String> SECTIONS = sections();

  private Queries() {}

  /** Returns the statement that installs or upgrades the engine, with the gate's script in it. */
  public static String migration(
      Collection<String> jobRoles, Collection<String> readRoles, String gate) {
    return installer(true, roles(jobRoles), roles(readRoles), gate);
  }

  /** Returns the statements that make the engine safe to use, unless it is. */
  static String firstUse() {
    return section("begin install") + installer(false, "", "", "NULL;");
  }

  /** Returns a query for one call. */
  static String of(String query, Map<String, ?> arguments) {
    return section(query).replace("$1", listOf(List.of(arguments)));
  }

  /** Returns the query that serves a list of calls. */
  static String ofCalls(List<? extends Map<String, ?>> calls) {
    return section("calls").replace("$1", listOf(calls));
  }

  /** Like {@link #ofCalls}, for a connection that has run {@link #preparation}. */
  static String ofPreparedCalls(List<? extends Map<String, ?>> calls) {
    return "EXECUTE holdfast_calls (" + listOf(calls) + ")";
  }

  static String preparation() {
    return "DEALLOCATE ALL; PREPARE holdfast_calls AS " + section("calls") + ";";
  }

  private static String listOf(List<? extends Map<String, ?>> calls) {
    StringJoiner list = new StringJoiner(",", "[", "]");
    for (Map<String, ?> call : calls) {
      StringJoiner fields = new StringJoiner(",", "{", "}");
      call.forEach(
          (name, value) -> fields.add(Json.quote(name) + ":" + Json.quote(value.toString())));
      list.add(fields.toString());
    }
    return literal(list.toString());
  }

  /** Quotes text, whatever the value of standard_conforming_strings. */
  private static String literal(String text) {
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'";
  }

  private static String installer(
      boolean upgrades, String jobRoles, String readRoles, String gate) {
    Map<String, String> choices =
        Map.of(
            "upgrades", String.valueOf(upgrades),
            // A running application would install as soon as pg_restore has dropped the tables.
            "avoids_restores", "true",
            "job_roles", jobRoles,
            "read_roles", readRoles,
            "gate", gate);
    return CHOICE
        .matcher(read("install.sql"))
        .replaceAll(name -> Matcher.quoteReplacement(requireNonNull(choices.get(name.group(1)))));
  }

  private static String roles(Collection<String> names) {
    return names.stream().map(Queries::role).collect(joining(", "));
  }

  /** Quotes a name, so that it ends no dollar quote and looks like no parameter. */
  private static String role(String name) {
    if (name.isEmpty() || name.contains("\0") || name.getBytes(UTF_8).length > MAX_ROLE_BYTES) {
      throw new InvalidException(
          "the role " + Checks.quote(name) + " is invalid: want 1 to 63 bytes of text");
    }
    return "E'"
        + PUNCTUATION
            .matcher(name)
            .replaceAll(mark -> "\\\\x%02x".formatted((int) mark.group().charAt(0)))
        + "'";
  }

  private static String section(String name) {
    return requireNonNull(SECTIONS.get(name), name);
  }

  private static Map<String, String> sections() {
    Map<String, String> sections = new HashMap<>();
    Pattern.compile("\n-- query: ")
        .splitAsStream(read("engine.sql"))
        .skip(1)
        .map(section -> section.split("\n", 2))
        .forEach(parts -> sections.put(parts[0].strip(), parts[1]));
    return Map.copyOf(sections);
  }

  private static String read(String resource) {
    try (InputStream text = Queries.class.getResourceAsStream(resource)) {
      return new String(requireNonNull(text, resource).readAllBytes(), UTF_8);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
