package holdfast.internal.spring;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Tells whether a transaction around a call could change what a MySQL procedure does. */
final class MySqlProcedures {
  private static final String NAME = "(`[^`]++`|[\\w$\\P{ASCII}]++)";
  private static final Pattern TEXT =
      Pattern.compile("(?s)(?:--\\s|#)[^\\n]*+|/\\*.*?\\*/|'[^']*+'|(`[^`]*+`)");
  private static final Pattern CALL =
      Pattern.compile("(?i)\\bcall\\b\\s*+(?:" + NAME + "\\s*\\.\\s*)?" + NAME);

  // A rollback would undo rows that autocommit keeps, and SET TRANSACTION would fail.
  private static final Pattern CONTROL = Pattern.compile("(?i)\\b(rollback|set\\s+transaction)\\b");

  private static final String SOURCE =
      """
      SELECT routine_definition, routine_schema FROM information_schema.ROUTINES
      WHERE routine_schema = IFNULL(?, DATABASE()) AND routine_name = ? AND routine_type = 'PROCEDURE'
        AND routine_definition IS NOT NULL""";

  private MySqlProcedures() {}

  /** Looks at the called procedures and their callees, as far as the user may read them. */
  static boolean needAutoCommit(Connection connection, String sql) throws SQLException {
    return controlsTransactions(connection, sql, null, new HashSet<>());
  }

  /** Returns the names in lower case, because the server ignores their case. */
  static List<String> calledBy(String sql) {
    return CALL.matcher(codeOf(sql))
        .results()
        .map(call -> call.group(2).replace("`", "").toLowerCase(Locale.ROOT))
        .toList();
  }

  private static String codeOf(String source) {
    return TEXT.matcher(source).replaceAll(" $1");
  }

  private static boolean controlsTransactions(
      Connection connection, String source, @Nullable String database, Set<String> seen)
      throws SQLException {
    String code = codeOf(source);
    boolean found = CONTROL.matcher(code).find();
    Matcher call = CALL.matcher(code);
    while (!found && call.find()) {
      if (seen.add(database + " " + call.group())) {
        try (PreparedStatement query = connection.prepareStatement(SOURCE)) {
          query.setString(1, call.group(1) == null ? database : call.group(1).replace("`", ""));
          query.setString(2, call.group(2).replace("`", ""));
          ResultSet row = query.executeQuery();
          found =
              row.next()
                  && controlsTransactions(connection, row.getString(1), row.getString(2), seen);
        }
      }
    }
    return found;
  }
}
