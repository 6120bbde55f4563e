package holdfast.conformance;

import holdfast.Gate;
import holdfast.Grant;
import holdfast.HttpGate;
import holdfast.jdbc.PostgresGate;
import java.lang.reflect.Proxy;
import java.net.URI;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** The gates that commands name by URL. */
final class Gates {
  private Gates() {}

  static Gate open(String text) {
    URI url = URI.create(text);
    return url.getScheme().startsWith("http") ? new HttpGate(url) : new PostgresGate(database(url));
  }

  static DataSource database(URI url) {
    PGSimpleDataSource database = new PGSimpleDataSource();
    String query = url.getRawQuery() == null ? "" : "?" + url.getRawQuery();
    database.setUrl(
        "jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getRawPath() + query);
    String[] login = url.getUserInfo().split(":", 2);
    database.setUser(login[0]);
    database.setPassword(login.length > 1 ? login[1] : "");
    return database;
  }

  /** Runs a statement through the grant's first gate. */
  static void write(Grant grant, String sql, boolean unchecked) throws SQLException {
    ((PostgresGate) grant.gates().get(0))
        .transaction(
            unchecked ? withoutChecks(grant) : grant,
            connection -> {
              try (Statement statement = connection.createStatement()) {
                statement.execute(sql);
              }
            });
  }

  /** Returns a grant that never reports its loss, so that only the database can refuse. */
  private static Grant withoutChecks(Grant grant) {
    return (Grant)
        Proxy.newProxyInstance(
            Grant.class.getClassLoader(),
            new Class<?>[] {Grant.class},
            (proxy, method, arguments) ->
                method.getName().equals("check") ? null : method.invoke(grant, arguments));
  }
}
