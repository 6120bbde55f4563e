package holdfast.internal.spring;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Tells how PostgreSQL statements use transactions, before they are sent. Trying one in a
 * transaction and repeating it outside would repeat the effects that no rollback undoes.
 */
final class PostgresStatements {
  private static final String NAME = "(?:\"(?:[^\"]|\"\")++\"|[a-z_\\P{ASCII}][\\w$\\P{ASCII}]*+)";
  private static final Pattern TEXT =
      pattern(
          "--[^\\n]*+|/\\*.*?\\*/|\\be'(?:[^'\\\\]++|\\\\.|'')*+'|'[^']*+'|(?<name>(?:\"[^\"]*+\")++)"
              + "|(?<![\\w$])(?<tag>\\$(?:[a-z_]\\w*+)?\\$).*?\\k<tag>");
  private static final Pattern ROLE = pattern("(re)?set\\s+((local|session)\\s+)?\"?role\\b.*");
  private static final Pattern USER = pattern("set\\s+(\\w+\\s+)?session[\\s_]+authorization\\b.*");
  private static final Pattern END =
      pattern(
          "(commit|end|rollback|abort)(\\s+(work|transaction))?(\\s+and\\s.*)?"
              + "|prepare\\s+transaction\\b.*");
  private static final Pattern ATOMIC_BODY = pattern("\\bbegin\\s+atomic\\b.*?;\\s*end\\b");
  private static final Pattern NO_TRANSACTION =
      pattern(
          "(begin|start|commit|rollback|vacuum|reindex|cluster|repack|discard|alter\\s+system"
              + "|(create|alter|drop)\\s+(database|tablespace|subscription|.*\\bconcurrently))\\b.*");
  private static final Pattern COMMIT = pattern("\\b(commit|rollback)\\s*(;|and\\b|\\()");
  private static final Pattern BLOCK = pattern("\\bdo\\b(?!\\s+(nothing|update|instead|also)\\b)");
  private static final Pattern CALL =
      pattern("\\bcall\\b\\s*+(?:" + NAME + "\\s*\\.\\s*)*(" + NAME + ")\\s*[(}]");

  // Every procedure of that name counts. The source of other languages says too little.
  private static final String SOURCES =
      """
      SELECT CASE l.lanname WHEN 'plpgsql' THEN p.prosrc WHEN 'sql' THEN '' ELSE 'COMMIT;' END
      FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_language AS l ON l.oid = p.prolang
      WHERE p.prokind = 'p' AND p.proname = (pg_catalog.parse_ident(?))[1]::name""";

  private PostgresStatements() {}

  static StatementKind kindOf(String sql) {
    StatementKind simple = StatementKind.of(sql);
    if (simple != StatementKind.WRITE && simple != StatementKind.BEGIN && !simple.isSetting()) {
      return simple;
    }
    List<String> parts = split(sql);
    for (int i = 0; i < parts.size(); i++) {
      if (END.matcher(parts.get(i)).matches()) {
        return i == parts.size() - 1
            ? StatementKind.ENDS_TRANSACTION
            : StatementKind.LEAVES_TRANSACTION;
      }
    }
    if (parts.isEmpty()
        || anyMatches(parts, USER)
        || !parts.stream().map(StatementKind::of).allMatch(StatementKind::isSetting)) {
      return StatementKind.WRITE;
    }
    return anyMatches(parts, ROLE) ? StatementKind.ROLE_SETTING : StatementKind.SESSION_SETTING;
  }

  /** Returns whether the statements may begin or end a transaction, or refuse to run in one. */
  static boolean needAutoCommit(Connection connection, String sql) throws SQLException {
    List<String> parts = split(sql);
    return anyMatches(parts, END)
        || anyMatches(parts, NO_TRANSACTION)
        || mayCommit(connection, sql, new HashSet<>());
  }

  private static boolean mayCommit(Connection connection, String source, Set<String> seen)
      throws SQLException {
    String code = withoutText(source);
    if (BLOCK.matcher(code).find()) {
      code = source; // the body of a DO is a string
    }
    if (COMMIT.matcher(code).find()) {
      return true;
    }
    for (Matcher call = CALL.matcher(code); call.find(); ) {
      if (seen.add(call.group(1)) && procedureMayCommit(connection, call.group(1), seen)) {
        return true;
      }
    }
    return false;
  }

  private static boolean procedureMayCommit(Connection connection, String name, Set<String> seen)
      throws SQLException {
    try (PreparedStatement query = connection.prepareStatement(SOURCES)) {
      query.setString(1, name);
      try (ResultSet rows = query.executeQuery()) {
        while (rows.next()) {
          if (mayCommit(connection, rows.getString(1), seen)) {
            return true;
          }
        }
        return false;
      }
    }
  }

  private static List<String> split(String sql) {
    String code = ATOMIC_BODY.matcher(withoutText(sql)).replaceAll("");
    return Stream.of(code.split(";", -1))
        .map(String::strip)
        .filter(each -> !each.isEmpty())
        .toList();
  }

  /** Removes comments and strings, and keeps quoted names. */
  private static String withoutText(String sql) {
    return TEXT.matcher(sql).replaceAll(" ${name}");
  }

  private static boolean anyMatches(List<String> parts, Pattern pattern) {
    return parts.stream().anyMatch(pattern.asMatchPredicate());
  }

  private static Pattern pattern(String expression) {
    return Pattern.compile(expression, Pattern.CASE_INSENSITIVE | Pattern.DOTALL);
  }
}
