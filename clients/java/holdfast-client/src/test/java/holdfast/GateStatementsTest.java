package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.jdbc.PostgresGate;
import holdfast.testsupport.SecureDatabase;
import java.sql.Connection;
import java.sql.Statement;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;

/** A token in the text of a CALL would give each job its own entry in pg_stat_statements. */
class GateStatementsTest extends EngineFixture {
  @ParameterizedTest
  @ValueSource(ints = {5, 0}) // the driver's default, and the setting for a pooler
  void laterJobsAddNoEntries(int prepareThreshold) throws Exception {
    try (SecureDatabase counted = new SecureDatabase()) {
      Properties login = counted.properties();
      var source = new PGSimpleDataSource();
      source.setUrl(counted.jdbcUrl());
      for (String key : login.stringPropertyNames()) {
        source.setProperty(key, login.getProperty(key));
      }
      source.setPrepareThreshold(prepareThreshold);
      var gate = new PostgresGate(source);
      String url = counted.jdbcUrl();
      try (HoldfastClient fenced = builder(url).engine(url, () -> login).build();
          Connection connection = source.getConnection();
          Statement statement = connection.createStatement()) {
        statement.execute(PostgresGate.installSql());
        runJob(fenced, gate, connection, 0);
        Set<String> before = Set.copyOf(counted.statements());
        for (int job = 1; job <= 10; job++) {
          runJob(fenced, gate, connection, job);
        }
        assertEquals(11, counted.calls("holdfast_arm($1"));
        assertEquals(
            List.of(),
            counted.statements().stream()
                .filter(text -> !before.contains(text))
                .filter(text -> !text.contains("holdfast_release($")) // it may follow a stall
                .toList());
      }
    }
  }

  private void runJob(HoldfastClient fenced, PostgresGate gate, Connection connection, int job)
      throws Exception {
    fenced.runOnceFor(
        name + job,
        "key " + job,
        WAIT.arm(gate),
        grant -> {
          gate.transaction(grant, _ -> {});
          gate.isBehind(connection, grant);
          gate.join(connection, grant);
          gate.leave(connection, grant);
        });
  }
}
