package holdfast.testsupport;

import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;

/**
 * A new database on the PostgreSQL server that HOLDFAST_TEST_POSTGRES names. Its table invoice has
 * one row and a guard, and its table audit has neither. Tokens come from {@link TestLocks}.
 */
public final class TestDatabase implements AutoCloseable {
  /** A statement that makes the commit of its transaction lose the connection. */
  public static final String DISCONNECT_AT_COMMIT = "INSERT INTO disconnect VALUES (1)";

  private static final String SCHEMA =
      """
      CREATE TABLE invoice (id int PRIMARY KEY, paid boolean NOT NULL, note text NOT NULL);
      INSERT INTO invoice VALUES (7, false, '');
      CREATE TABLE audit (entry text PRIMARY KEY);
      CREATE TABLE disconnect (id int);
      CREATE FUNCTION disconnect() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); RETURN NULL; END';
      CREATE CONSTRAINT TRIGGER disconnect AFTER INSERT ON disconnect
        DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION disconnect()""";

  private final URI server = URI.create(TestServer.resource("POSTGRES"));
  private final String name = "test_" + UUID.randomUUID().toString().replace("-", "");

  private static final class Shared {
    static final TestDatabase DATABASE = create();

    static {
      DATABASE.cli("engine", "install");
    }
  }

  private TestDatabase() {}

  /** Returns a database with the engine, which the tests of this JVM share. Do not close it. */
  public static TestDatabase shared() {
    return Shared.DATABASE;
  }

  /** Creates a database without a gate. */
  public static TestDatabase create() {
    return create("");
  }

  /** Creates a database without a gate, with the given options of CREATE DATABASE. */
  public static TestDatabase create(String options) {
    TestDatabase database = new TestDatabase();
    run(database.jdbcUrl("postgres"), "CREATE DATABASE " + database.name + " " + options);
    database.execute(SCHEMA);
    return database;
  }

  /** Creates a database whose table invoice is guarded by this lock. */
  public static TestDatabase guardedBy(String lock) {
    TestDatabase database = create();
    database.install("--table", "invoice", "--lock", lock);
    return database;
  }

  /** Runs {@code holdfast gate sql install} with these flags. */
  public void install(String... flags) {
    List<String> arguments = new ArrayList<>(List.of("gate", "sql", "install", "--dsn", dsn()));
    arguments.addAll(List.of(flags));
    TestLocks.cli(arguments.toArray(String[]::new));
  }

  /** Raises the mark above a revoked grant, but leaves its transactions to the commit check. */
  public void supersede(String lock, String token) {
    TestLocks.cli("lock", "revoke", lock, "--token", token, "--now");
    String newer =
        TestLocks.cli("run", lock, "--ttl", "5m", "--", "printenv", "HOLDFAST_TOKEN").strip();
    execute("SELECT holdfast.holdfast_guard_raise('" + newer + "')");
  }

  /** Revokes a grant and ends its transactions. Its client learns that at its next renewal. */
  public void takeOver(String lock, String token) {
    TestLocks.cli("lock", "revoke", lock, "--token", token, "--now", "--arm", "postgres=" + dsn());
  }

  /** Runs the CLI with this database as its engine, and returns its output. It must succeed. */
  public String cli(String... arguments) {
    ProcessBuilder builder = TestServer.command(List.of(arguments));
    builder.environment().put("HOLDFAST_ENGINE", dsn());
    TestServer.Result result = TestServer.execute(builder);
    if (result.status() != 0) {
      throw new AssertionError("holdfast " + String.join(" ", arguments) + ": " + result);
    }
    return result.output();
  }

  /** Makes new connections fail. */
  public void refuseConnections() {
    run(jdbcUrl("postgres"), "ALTER DATABASE " + name + " ALLOW_CONNECTIONS false");
  }

  /** Waits until the server has ended every open transaction. */
  public void awaitNoTransaction() {
    String open =
        "SELECT pid FROM pg_stat_activity WHERE datname = current_database()"
            + " AND state LIKE 'idle in transaction%'";
    TestServer.until("the transaction to end", () -> execute(open).isEmpty());
  }

  /** Returns the address for the CLI. */
  public String dsn() {
    return "postgres://" + server.getRawAuthority() + "/" + name + "?sslmode=disable";
  }

  /** Returns the address for the driver, with the user. */
  public String jdbcUrl() {
    return jdbcUrl(name);
  }

  /** Returns the server's {@code host:port}. */
  public String address() {
    return server.getHost() + ":" + server.getPort();
  }

  /** Returns the driver's address of this database behind a relay. */
  public String jdbcUrlThrough(TestRelay relay) {
    return jdbcUrl().replace(address(), relay.address());
  }

  /** Returns the driver's address of this database behind PgBouncer in transaction mode. */
  public String pooledJdbcUrl() {
    return jdbcUrl().replace(address(), TestServer.resource("TRANSACTION_POOLER"));
  }

  /** Returns the driver's address of this database on the server's streaming replica. */
  public String replicaJdbcUrl() {
    return jdbcUrl(URI.create(TestServer.resource("POSTGRES_REPLICA")), name);
  }

  private String jdbcUrl(String database) {
    return jdbcUrl(server, database);
  }

  private static String jdbcUrl(URI server, String database) {
    return "jdbc:postgresql://%s:%d/%s?sslmode=disable&user=%s"
        .formatted(server.getHost(), server.getPort(), database, server.getUserInfo());
  }

  /** Runs SQL on a connection of its own, and returns the first column of its result. */
  public List<String> execute(String sql) {
    return run(jdbcUrl(), sql);
  }

  /** Returns the rows of the table audit in order, and deletes them. */
  public List<String> takeAudit() {
    return execute("WITH taken AS (DELETE FROM audit RETURNING entry) TABLE taken ORDER BY 1");
  }

  /** Returns the note of the invoice. */
  public String note() {
    return execute("SELECT note FROM invoice").get(0);
  }

  /** Drops the database. */
  @Override
  public void close() {
    run(jdbcUrl("postgres"), "DROP DATABASE " + name + " WITH (FORCE)");
  }

  static List<String> run(String url, String sql) {
    List<String> column = new ArrayList<>();
    try (Connection connection = DriverManager.getConnection(url);
        Statement statement = connection.createStatement()) {
      if (statement.execute(sql)) {
        ResultSet rows = statement.getResultSet();
        while (rows.next()) {
          column.add(rows.getString(1));
        }
      }
    } catch (SQLException e) {
      throw new AssertionError(sql, e);
    }
    return column;
  }
}
