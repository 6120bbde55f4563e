package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.InvalidException;
import holdfast.internal.PostgresDriver;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.Optional;
import java.util.Set;

/** The starter's statements about a gate's schema, whose name must need no escaping. */
record PostgresSchema(String name) {

  // An outdated gate, and a missing privilege.
  private static final Set<String> CANNOT_JOIN = Set.of("ZHF32", "42501");

  /** Unlike the gate's own join, this keeps a connection that cannot join. */
  Optional<JdbcCall> join(Connection connection, Grant grant) throws SQLException {
    String canJoin =
        """
      SELECT pg_backend_pid() = %s AND NOT pg_is_in_recovery()
        AND to_regproc('"%s".holdfast_join') IS NOT NULL""";
    try {
      if (!PostgresDialect.isTrue(
          connection, canJoin.formatted(PostgresDriver.loginProcess(connection), name))) {
        return Optional.empty();
      }
      call(connection, "holdfast_join(?::text, NULL)", grant);
      return Optional.of(() -> call(connection, "holdfast_leave(?::text)", grant));
    } catch (InvalidException e) {
      return Optional.empty(); // another driver cannot rule out a pooler
    } catch (SQLException e) {
      if (CANNOT_JOIN.contains(String.valueOf(e.getSQLState()))) {
        return Optional.empty();
      }
      throw e;
    }
  }

  Optional<String> missingRights(Connection connection) throws SQLException {
    String isDenied =
        """
      SELECT bool_or(NOT has_schema_privilege(n.oid, 'USAGE') OR NOT has_table_privilege(c.oid, needed)
        OR EXISTS (SELECT FROM pg_catalog.pg_proc AS p WHERE p.pronamespace = n.oid
          AND p.proname IN ('holdfast_arm', 'holdfast_fence') AND NOT has_function_privilege(p.oid, 'EXECUTE')))
      FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace,
        unnest(ARRAY['SELECT', 'INSERT', CASE c.relname WHEN 'holdfast_gate_step' THEN 'DELETE' ELSE 'UPDATE' END]) AS needed
      WHERE n.nspname = '%s' AND NOT pg_is_in_recovery()
        AND c.relname IN ('holdfast_gate', 'holdfast_gate_mark', 'holdfast_gate_intent', 'holdfast_gate_step')""";
    if (!PostgresDialect.isTrue(connection, isDenied.formatted(name))) {
      return Optional.empty();
    }
    return Optional.of(
        "USAGE on schema "
            + name
            + ", SELECT, INSERT, UPDATE and DELETE on its tables, and EXECUTE on its routines");
  }

  private boolean call(Connection connection, String procedure, Grant grant) throws SQLException {
    try (PreparedStatement call =
        connection.prepareStatement("CALL \"" + name + "\"." + procedure)) {
      call.setString(1, grant.token());
      return call.execute();
    }
  }
}
