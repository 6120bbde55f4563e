package holdfast.testsupport;

import java.util.List;
import java.util.Properties;
import java.util.UUID;

/** A new database with its owner, on a server that demands TLS and a password. */
public final class SecureDatabase implements AutoCloseable {
  /** The name of the owner, and of the database. */
  public final String role = "test_" + UUID.randomUUID().toString().replace("-", "");

  private volatile String password = "";

  /** Creates the role and its database. */
  public SecureDatabase() {
    administer("CREATE ROLE " + role + " LOGIN");
    administer("CREATE DATABASE " + role + " OWNER " + role);
    changePassword();
  }

  /** Returns the driver's address, without parameters. */
  public String jdbcUrl() {
    return TestServer.resource("POSTGRES_SECURE") + role;
  }

  /** Returns the owner's current login, which verifies the server's certificate. */
  public Properties properties() {
    Properties properties = new Properties();
    properties.setProperty("user", role);
    properties.setProperty("password", password);
    properties.setProperty("sslmode", "verify-full");
    properties.setProperty("sslrootcert", TestServer.resource("POSTGRES_CA"));
    return properties;
  }

  /** Gives the owner a new password, and returns it. */
  public String changePassword() {
    String next = UUID.randomUUID().toString();
    administer("ALTER ROLE " + role + " PASSWORD '" + next + "'");
    password = next;
    return next;
  }

  /** Ends the owner's connections, as a restart would. */
  public void endConnections() {
    administer(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '" + role + "'");
  }

  /** Returns the text of each entry that this database has in pg_stat_statements. */
  public List<String> statements() {
    return administer("SELECT query FROM " + ownStatements());
  }

  /** Returns how many statements this database has run that contain a text without quotes. */
  public long calls(String text) {
    String sum =
        "SELECT coalesce(sum(calls), 0) FROM %s AND strpos(query, '%s') > 0"
            .formatted(ownStatements(), text);
    return Long.parseLong(administer(sum).getFirst());
  }

  private String ownStatements() {
    return "pg_stat_statements JOIN pg_database ON oid = dbid WHERE datname = '" + role + "'";
  }

  /** Drops the database. */
  @Override
  public void close() {
    administer("DROP DATABASE " + role + " WITH (FORCE)");
  }

  /** Runs SQL as the server's superuser, and returns the first column of its result. */
  public static List<String> administer(String sql) {
    return TestDatabase.run(
        TestServer.resource("POSTGRES_SECURE")
            + "postgres?sslmode=require&user=postgres&password=postgres",
        sql);
  }
}
