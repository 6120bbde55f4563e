package holdfast.testsupport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.List;

/**
 * A new PostgreSQL server with a synchronous standby, which a test may damage. Both demand TLS and
 * a password, which for the role postgres is its name. A new pair replaces the previous one.
 */
public final class DatabasePair {
  private final String hosts = ask("start");

  /** Returns the driver's address of whichever server is the primary, without a login. */
  public String jdbcUrl() {
    return "jdbc:postgresql://%s/postgres?sslmode=require&targetServerType=primary&hostRecheckSeconds=0"
        .formatted(hosts);
  }

  /** Runs SQL as the role postgres, and returns the first column of its result. */
  public List<String> execute(String sql) {
    return TestDatabase.run(jdbcUrl() + "&user=postgres&password=postgres", sql);
  }

  /** Crashes the primary, and returns when it runs again. */
  public void restart() {
    ask("restart");
  }

  /** Crashes the primary, and promotes the standby. */
  public void failOver() {
    ask("fail-over");
  }

  private static String ask(String action) {
    URI url = URI.create(TestServer.resource("POSTGRES_PAIR") + "/" + action);
    try {
      var call = (HttpURLConnection) url.toURL().openConnection(Proxy.NO_PROXY);
      call.setRequestMethod("POST");
      try (InputStream answer = call.getInputStream()) {
        return new String(answer.readAllBytes(), UTF_8);
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
