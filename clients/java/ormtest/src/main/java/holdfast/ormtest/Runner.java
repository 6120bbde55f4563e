package holdfast.ormtest;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.zaxxer.hikari.HikariDataSource;
import holdfast.Grant;
import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.LockLostException;
import holdfast.OutcomeUnknownException;
import holdfast.RefusedException;
import holdfast.jdbc.JdbcGate;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.URI;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionSystemException;

/** Executes the commands of its standard input with the library that its argument names. */
public final class Runner {
  private static final ObjectMapper JSON = new ObjectMapper();

  private final BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private final Map<String, Grant> grants = new HashMap<>();
  private final Map<String, Database> databases = new HashMap<>();
  private final String row;
  private final JsonNode urls;
  private final HoldfastClient client =
      HoldfastClient.builder().ttl(Duration.ofSeconds(60)).closeTimeout(Duration.ZERO).build();
  private final List<CompletableFuture<?>> siblings = new ArrayList<>();
  // The connection of the last block.
  private @Nullable Connection keptConnection;

  private Runner(String row, JsonNode urls) {
    this.row = row;
    this.urls = urls;
  }

  /** Serves commands until the end of the input. */
  public static void main(String[] arguments) throws IOException {
    new Runner(arguments[0], JSON.readTree(System.getenv("ORMTEST_DATABASES"))).serve();
  }

  private void serve() throws IOException {
    try (client) {
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        ObjectNode answer = JSON.createObjectNode();
        try {
          execute(JSON.readTree(line), answer);
        } catch (Exception e) {
          answer.putObject("error").put("kind", kindOf(e)).put("message", describe(e));
        }
        siblings.forEach(CompletableFuture::join);
        siblings.clear();
        System.out.println(answer);
      }
    }
  }

  private void execute(JsonNode command, ObjectNode answer) throws Exception {
    String action = command.path("do").asText();
    String lock = command.path("lock").asText();
    switch (action) {
      case "acquire" -> {
        Grant grant = client.acquire(lock);
        grants.put(lock, grant);
        answer.put("token", grant.token());
      }
      case "release" -> requireNonNull(grants.remove(lock), lock).close();
      default -> useDatabase(action, command);
    }
  }

  private void useDatabase(String action, JsonNode command) throws Exception {
    Database database = databases.computeIfAbsent(command.path("database").asText(), this::open);
    Duration idleLimit = Duration.ofMillis(command.path("idleMs").asLong());
    JdbcGate gate = gateOf(database.pool(), idleLimit);
    Session.Steps steps = stepsOf(command, gate);
    switch (action) {
      case "arm" -> gate.arm(grantOf(command));
      case "block" -> database.library().block(gate, grantsOf(command), keepingConnection(steps));
      case "kept" -> steps.run(new JdbcSession(requireNonNull(keptConnection)));
      case "lock-inside" ->
          database
              .library()
              .lockInside(
                  client, pool -> gateOf(pool, idleLimit), command.path("lock").asText(), steps);
      case "unfenced" -> {
        try (Connection connection = database.library().withoutLock(gate).getConnection()) {
          steps.run(new JdbcSession(connection));
        }
      }
      case "no-transaction" -> {
        try (Connection connection = database.pool().getConnection()) {
          gate.carry(connection, grantOf(command));
          steps.run(new JdbcSession(connection));
        }
      }
      default -> throw new IllegalArgumentException("unknown command " + command);
    }
  }

  private Session.Steps keepingConnection(Session.Steps steps) {
    return session -> {
      keptConnection = session.connection();
      steps.run(session);
    };
  }

  /** Writes in another thread, with one statement that the block has prepared. */
  private void startSibling(JsonNode parent, Connection connection) throws SQLException {
    PreparedStatement insert = connection.prepareStatement("INSERT INTO plain VALUES (?)");
    Runnable writes =
        () -> {
          for (JsonNode id : parent.findValues("id")) {
            try {
              insert.setString(1, id.asText());
              insert.executeUpdate();
            } catch (SQLException | RuntimeException e) {
              System.err.println("ignoring " + e);
            }
          }
        };
    siblings.add(CompletableFuture.runAsync(writes, task -> new Thread(task).start()));
  }

  private Session.Steps stepsOf(JsonNode parent, JdbcGate gate) {
    return session -> {
      for (JsonNode step : parent.path("steps")) {
        run(step, session, gate);
      }
    };
  }

  private void run(JsonNode step, Session session, JdbcGate gate) throws SQLException {
    switch (step.path("do").asText()) {
      case "write" -> session.write(step.path("table").asText(), step.path("id").asText());
      case "sql" -> session.execute(step.path("text").asText());
      case "batch" -> {
        try (Statement batch = session.connection().createStatement()) {
          for (JsonNode each : step.path("steps")) {
            batch.addBatch(each.path("text").asText());
          }
          batch.executeBatch();
        }
      }
      case "unsendable" -> {
        try (PreparedStatement insert =
            session.connection().prepareStatement("INSERT INTO plain VALUES (?)")) {
          insert.executeUpdate(); // The parameter has no value.
        }
      }
      case "sibling" -> startSibling(step, session.connection());
      case "pause" -> pause();
      case "fail" -> throw new ApplicationException();
      case "savepoint" -> session.savepoint(stepsOf(step, gate));
      case "carry" -> session.carry(gate, grantOf(step));
      case "try" -> {
        try {
          stepsOf(step, gate).run(session);
        } catch (SQLException | RuntimeException e) {
          System.err.println("ignoring " + e);
        }
      }
      default -> throw new IllegalArgumentException("unknown step " + step);
    }
  }

  private void pause() {
    System.out.println("{\"paused\":true}");
    try {
      requireNonNull(input.readLine(), "the input ended during a pause");
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private Grant grantOf(JsonNode command) {
    String lock = command.path("lock").asText();
    return requireNonNull(grants.get(lock), lock);
  }

  private List<Grant> grantsOf(JsonNode command) {
    List<Grant> all = new ArrayList<>(List.of(grantOf(command)));
    command.path("also").forEach(lock -> all.add(requireNonNull(grants.get(lock.asText()))));
    return all;
  }

  private JdbcGate gateOf(DataSource pool, Duration idleLimit) {
    Duration poolWait = Duration.ofMinutes(1);
    if (row.startsWith("mysql")) {
      return new MySqlGate(pool).withPoolWait(poolWait);
    }
    PostgresGate gate = new PostgresGate(pool).withPoolWait(poolWait);
    return idleLimit.isZero() ? gate : gate.withIdleLimit(idleLimit);
  }

  private String driverOf(String database) {
    return switch (row) {
      case "mysql-jdbc" -> database.contains("maria") ? "mariadb" : "mysql";
      case "mysql-spring" -> "mysql";
      default -> "postgresql";
    };
  }

  private Database open(String name) {
    URI url = URI.create(urls.path(name).asText());
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(
        "jdbc:" + driverOf(name) + "://" + url.getHost() + ":" + url.getPort() + url.getPath());
    String[] credentials = url.getUserInfo().split(":", 2);
    pool.setUsername(credentials[0]);
    if (credentials.length > 1) {
      pool.setPassword(credentials[1]);
    }
    pool.setMaximumPoolSize(2);
    if (driverOf(name).equals("mariadb")) {
      pool.addDataSourceProperty("sslMode", "disable"); // the tests' MariaDB has no TLS
    }
    if (name.equals("pooler")) {
      pool.addDataSourceProperty("prepareThreshold", "0");
    }
    Library library =
        switch (row) {
          case "jdbc", "mysql-jdbc" -> new PlainJdbc(pool);
          case "jdbctemplate", "mysql-spring" -> new Starter(pool, client, SpringJdbc::new);
          case "jpa" -> new Starter(pool, client, SpringJpa::new);
          default -> throw new IllegalArgumentException("unknown row " + row);
        };
    return new Database(pool, library);
  }

  private static String kindOf(Throwable error) {
    // When a rollback fails, Spring throws this type and attaches the work's exception.
    if (error instanceof TransactionSystemException failed
        && failed.getApplicationException() instanceof ApplicationException) {
      return "application";
    }
    if (error instanceof ApplicationException) {
      return "application";
    }
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof InvalidException) {
        return "usage";
      } else if (cause instanceof OutcomeUnknownException) {
        return "unknown";
      } else if (cause instanceof LockLostException) {
        return "lost";
      }
    }
    return RefusedException.find(error).map(RefusedException::kind).orElse("other");
  }

  private static String describe(Throwable error) {
    StringJoiner text = new StringJoiner(": ");
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      text.add(cause.toString());
    }
    return text.toString();
  }

  private record Database(DataSource pool, Library library) {}

  private static final class ApplicationException extends RuntimeException {
    private static final long serialVersionUID = 1L;
  }
}
