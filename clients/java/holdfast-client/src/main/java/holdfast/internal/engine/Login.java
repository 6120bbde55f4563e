package holdfast.internal.engine;

import static java.util.Objects.requireNonNull;
import static java.util.Objects.requireNonNullElse;

import holdfast.InvalidException;
import holdfast.internal.Clock;
import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Properties;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The way to the engine's database. Its text and its errors omit the URL's parameters. */
public final class Login {
  /** The property with a pool's SQL for each new connection. */
  public static final String INITIAL_SQL = "holdfast.initialSql";

  /** The property with the schema that a pool selects after its login. */
  public static final String SCHEMA = "holdfast.schema";

  private static final Pattern URL =
      Pattern.compile(
          "(?<place>jdbc:postgresql:(//(?<hosts>[^/?@]*)/)?[^/?@]*)(?<parameters>\\?.*)?");

  // These follow the URL's own parameters, and so replace them. In the simple mode a transaction is
  // one message, so a paused process holds no row locks, and nothing is prepared behind a pooler.
  // By the name, holdfast run --fence tells these connections from unfenced writers.
  private static final String FIXED =
      "preferQueryMode=simple&autosave=never&readOnly=false&ApplicationName=holdfast%20engine";

  // By default the driver would skip a promoted standby for ten seconds.
  private static final String FIND_PRIMARY = "&targetServerType=primary&hostRecheckSeconds=0";
  private static final long MIN_SECONDS = 2;

  private final String place;
  private final String url;
  private final Supplier<Properties> properties;
  private final Driver driver;
  private volatile String schema = "";

  /** Checks the URL, and finds its driver. */
  public Login(String jdbcUrl, Supplier<Properties> properties) {
    Matcher parts = URL.matcher(jdbcUrl);
    if (!parts.matches()) {
      throw invalidUrl();
    }
    boolean hasSeveralHosts = requireNonNullElse(parts.group("hosts"), "").contains(",");
    String separator = parts.group("parameters") == null ? "?" : "&";
    place = parts.group("place");
    url = jdbcUrl + separator + FIXED + (hasSeveralHosts ? FIND_PRIMARY : "");
    this.properties = properties;
    driver = findDriver(url);
  }

  /** Returns the application's schema as of the latest login, or "" if its search path tells. */
  String schema() {
    return schema;
  }

  /** Logs in. Each step may take the timeout, in nanoseconds. */
  Connection connect(long timeout) throws SQLException {
    Properties current = currentProperties();
    String initialSql = current.getProperty(INITIAL_SQL, "");
    schema = current.getProperty(SCHEMA, "");
    long seconds = Math.max(Math.ceilDiv(timeout, Clock.SECOND), MIN_SECONDS);
    String limited = url + "&connectTimeout=" + seconds + "&socketTimeout=" + seconds;
    Connection connection = requireNonNull(driver.connect(limited, current));
    if (!initialSql.isEmpty()) {
      try (Statement statement = connection.createStatement()) {
        statement.execute(initialSql);
      } catch (SQLException | RuntimeException | Error e) {
        connection.close();
        throw e;
      }
    }
    return connection;
  }

  @Override
  public String toString() {
    return place;
  }

  private Properties currentProperties() throws SQLException {
    try {
      return requireNonNull(properties.get(), "it returned null");
    } catch (RuntimeException e) { // its store of secrets may be down for a moment
      throw new SQLException("the supplier of the login's properties failed: " + e, e);
    }
  }

  private static Driver findDriver(String url) {
    try {
      Class.forName(
          "org.postgresql.Driver"); // DriverManager may have looked in another class loader
    } catch (ClassNotFoundException e) {
      throw new InvalidException(
          "the engine needs PostgreSQL's JDBC driver: add org.postgresql:postgresql", e);
    }
    try {
      return DriverManager.getDriver(url);
    } catch (SQLException e) {
      throw invalidUrl();
    }
  }

  private static InvalidException invalidUrl() {
    return new InvalidException(
        "the engine's URL is invalid: want jdbc:postgresql://HOST:PORT/DATABASE, with the user and password as parameters or properties");
  }
}
