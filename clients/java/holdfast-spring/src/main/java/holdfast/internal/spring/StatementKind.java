package holdfast.internal.spring;

import java.util.List;
import java.util.regex.Pattern;

/** What a statement's first words say about it. Anything that is not recognized is a write. */
public enum StatementKind {
  /** It must precede every query of its transaction. */
  TRANSACTION_SETTING("set\\s+transaction\\b[^;]*"),
  /** It changes no data, and may be cleaning the connection up after a loss. */
  SESSION_SETTING("(set|reset|show|discard|use|listen|unlisten)\\b[^;]*"),
  /** It writes only if it calls a function that does. */
  QUERY("select\\b[^;]*"),
  BEGIN("(begin|start\\s+transaction)\\b.*"),
  COMMIT("(commit|end)(\\s+(work|transaction))?"),
  ROLLBACK("(rollback|abort)(\\s+(work|transaction))?"),
  /** MySQL commits, and then refuses access to other tables, including the gate's. */
  LOCK_TABLES("(lock\\s+tables?|flush\\b.*\\b(read\\s+lock|for\\s+export))\\b.*"),
  UNLOCK_TABLES("unlock\\s+tables?"),
  /** MySQL commits before and after it. */
  IMPLICIT_COMMIT(
      "(alter|analyze|check|create|drop|flush|grant|optimize|rename|repair|revoke|truncate)\\b"
          + "(?!\\s+(or\\s+replace\\s+)?(temporary|prepare)\\b).*"),
  /** A single statement that neither commits nor sets a savepoint. */
  ROW_WRITE("(insert|update|delete|replace|with)\\b[^;]*"),
  WRITE(".*"),
  /** PostgreSQL statements of which only the last ends the transaction. */
  ENDS_TRANSACTION,
  /** PostgreSQL statements that continue after the end of the transaction. */
  LEAVES_TRANSACTION,
  /** PostgreSQL settings that include the role. */
  ROLE_SETTING;

  private static final List<StatementKind> POSTGRES =
      List.of(ROW_WRITE, QUERY, TRANSACTION_SETTING, SESSION_SETTING, BEGIN, COMMIT, ROLLBACK);
  private static final List<StatementKind> MYSQL = List.of(values());

  private final Pattern pattern;

  /** Creates a kind that no first words indicate. */
  StatementKind() {
    this("(?!)");
  }

  StatementKind(String words) {
    String comments = "(?:\\s++|--[^\\n]*+|/\\*.*?\\*/)*+";
    pattern =
        Pattern.compile(comments + words + "[;\\s]*+", Pattern.CASE_INSENSITIVE | Pattern.DOTALL);
  }

  boolean isSetting() {
    return this == TRANSACTION_SETTING || this == SESSION_SETTING || this == ROLE_SETTING;
  }

  static StatementKind of(String sql) {
    return firstMatch(POSTGRES, sql);
  }

  static StatementKind ofMySql(String sql) {
    return firstMatch(MYSQL, sql);
  }

  private static StatementKind firstMatch(List<StatementKind> kinds, String sql) {
    return kinds.stream()
        .filter(kind -> kind.pattern.matcher(sql).matches())
        .findFirst()
        .orElse(WRITE);
  }
}
