package holdfast.internal.engine;

import static java.util.Objects.requireNonNull;

import holdfast.InvalidException;
import holdfast.internal.Clock;
import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The way to the engine's database. Its text and its errors omit the URL's parameters. */
public final class Login {
  /** The property with a pool's SQL for each new connection. */
  public static final String INITIAL_SQL = "holdfast.initialSql";

  /** The property with the schema that a pool selects after its login. */
  public static final String SCHEMA = "holdfast.schema";

  private static final Pattern URL =
      Pattern.compile(
          "(?<place>jdbc:postgresql:(//(?<hosts>[^/?@]*)/)?(?<database>[^/?@]*))(?<parameters>\\?.*)?");

  // These follow the URL's own parameters, and so replace them. In the simple mode a transaction is
  // one message, so a paused process holds no row locks, and nothing is prepared behind a pooler.
  // By the name, holdfast run --fence tells these connections from unfenced writers. The link
  // chooses the host, because the driver takes every host of a read-only role for a standby.
  private static final String FIXED =
      "preferQueryMode=simple&autosave=never&readOnly=false&ApplicationName=holdfast%20engine"
          + "&targetServerType=any&hostRecheckSeconds=0";

  private static final String CHANGED_SEARCH_PATH =
      "SELECT setting FROM pg_settings WHERE name = 'search_path' AND setting <> reset_val";
  private static final long MIN_SECONDS = 2;

  private final String place;
  private final List<String> urls; // one for each host
  private final Supplier<Properties> properties;
  private final Driver driver;
  private final AtomicInteger firstHost = new AtomicInteger();
  private volatile String schema = "";

  /** Checks the URL, and finds its driver. */
  public Login(String jdbcUrl, Supplier<Properties> properties) {
    Matcher parts = URL.matcher(jdbcUrl);
    if (!parts.matches()) {
      throw invalidUrl();
    }
    String given = parts.group("parameters");
    String rest = parts.group("database") + (given == null ? "?" : given + "&") + FIXED;
    String hosts = parts.group("hosts");
    place = parts.group("place");
    urls =
        hosts == null
            ? List.of("jdbc:postgresql:" + rest)
            : Stream.of(hosts.split(",", -1))
                .map(host -> "jdbc:postgresql://" + host + "/" + rest)
                .toList();
    this.properties = properties;
    driver = findDriver(jdbcUrl);
  }

  int hostCount() {
    return urls.size();
  }

  /** Returns the host that the next login of any connection tries first. */
  int firstHost() {
    return firstHost.get();
  }

  void tryFirst(int host) {
    firstHost.set(host);
  }

  /** Puts off a silent host, because a login there could use up the rest of a lease. */
  void tryLast(int host) {
    firstHost.compareAndSet(host, (host + 1) % urls.size());
  }

  /** Returns the application's schema as of the latest login, or "" if its search path tells. */
  String schema() {
    return schema;
  }

  /** Logs in at one of the URL's hosts. Each step may take the timeout, in nanoseconds. */
  Connection connect(int host, long timeout) throws SQLException {
    Properties current = currentProperties();
    String initialSql = current.getProperty(INITIAL_SQL, "");
    String selected = current.getProperty(SCHEMA, "");
    long seconds = Math.max(Math.ceilDiv(timeout, Clock.SECOND), MIN_SECONDS);
    String limited = urls.get(host) + "&connectTimeout=" + seconds + "&socketTimeout=" + seconds;
    Connection connection = requireNonNull(driver.connect(limited, current));
    if (!initialSql.isEmpty()) {
      try (Statement statement = connection.createStatement()) {
        statement.execute(initialSql);
        ResultSet path = statement.executeQuery(CHANGED_SEARCH_PATH);
        if (path.next()) { // Hikari runs this SQL after it has selected its schema
          selected = path.getString(1);
        }
      } catch (SQLException | RuntimeException | Error e) {
        connection.close();
        throw e;
      }
    }
    schema = selected;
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
