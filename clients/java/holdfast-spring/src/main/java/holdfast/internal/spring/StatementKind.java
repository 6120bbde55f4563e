package holdfast.internal.spring;

import java.util.regex.Pattern;
import java.util.stream.Stream;

/** What a statement's first words say about it. Anything that is not recognized is a write. */
enum StatementKind {
  /** It must precede every query of its transaction. */
  TRANSACTION_SETTING("set\\s+transaction\\b[^;]*"),
  /** It changes no data, and may be cleaning the connection up after a loss. */
  SESSION_SETTING("(set|reset|show|discard|use|listen|unlisten)\\b[^;]*"),
  /** It writes only if it calls a function that does. */
  QUERY("select\\b[^;]*"),
  BEGIN("(begin|start\\s+transaction)\\b.*"),
  COMMIT("(commit|end)(\\s+(work|transaction))?"),
  ROLLBACK("(rollback|abort)(\\s+(work|transaction))?"),
  WRITE(".*");

  private final Pattern pattern;

  StatementKind(String words) {
    String comments = "(?:\\s++|--[^\\n]*+|/\\*.*?\\*/)*+";
    pattern =
        Pattern.compile(comments + words + "[;\\s]*+", Pattern.CASE_INSENSITIVE | Pattern.DOTALL);
  }

  static StatementKind of(String sql) {
    return Stream.of(values())
        .filter(kind -> kind.pattern.matcher(sql).matches())
        .findFirst()
        .orElse(WRITE);
  }
}
