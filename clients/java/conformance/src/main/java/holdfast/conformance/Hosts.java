package holdfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import com.zaxxer.hikari.HikariDataSource;
import holdfast.Gate;
import holdfast.internal.rpc.Json;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;

/** Runs many hosts, each with its own client. The suite's hosts_test.go defines the commands. */
final class Hosts {
  private final Map<Long, Host> hosts = new HashMap<>();
  private final Map<String, DataSource> pools = new HashMap<>();

  void serve(BufferedReader input) throws IOException {
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      Json command = requireNonNull(Json.parse(line.getBytes(UTF_8)), line);
      dispatch(command, command.number("id"));
    }
  }

  private void dispatch(Json command, long id) {
    switch (command.text("op")) {
      case "open" -> {
        List<Gate> gates = command.has("gate") ? List.of(gate(command.text("gate"))) : List.of();
        hosts.put(id, new Host(command, gates));
        new Event("opened", id).emit();
      }
      case "call" -> {
        Host host = requireNonNull(hosts.get(id));
        Adapter.start(() -> host.call(command));
      }
      default -> {
        DataSource pool = pool(command.text("gate"));
        Adapter.start(() -> query(pool, command.text("sql")));
      }
    }
  }

  private Gate gate(String url) {
    if (url.startsWith("mysql")) {
      return new MySqlGate(pool(url));
    }
    return url.startsWith("http") ? Gates.open(url) : new PostgresGate(pool(url));
  }

  private DataSource pool(String url) {
    return pools.computeIfAbsent(url, Hosts::newPool);
  }

  private static DataSource newPool(String url) {
    HikariDataSource pool = new HikariDataSource();
    URI address = URI.create(url);
    if (address.getScheme().equals("mysql")) {
      String[] login = address.getUserInfo().split(":", 2);
      pool.setDriverClassName("org.mariadb.jdbc.Driver");
      pool.setJdbcUrl(
          "jdbc:mariadb://" + address.getHost() + ":" + address.getPort() + address.getRawPath());
      pool.addDataSourceProperty("sslMode", "disable"); // the tests' MariaDB has no TLS
      pool.setUsername(login[0]);
      pool.setPassword(login[1]);
    } else {
      pool.setDataSource(Gates.database(address));
    }
    pool.setMaximumPoolSize(2);
    pool.setConnectionTimeout(Duration.ofHours(1).toMillis());
    return pool;
  }

  private static void query(DataSource pool, String sql) {
    try (Connection connection = pool.getConnection();
        Statement statement = connection.createStatement()) {
      statement.execute(sql);
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }
}
