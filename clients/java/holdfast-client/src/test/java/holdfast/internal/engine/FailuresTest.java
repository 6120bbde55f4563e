package holdfast.internal.engine;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.postgresql.util.PSQLException;
import org.postgresql.util.ServerErrorMessage;

/** Runs the table of errors that all clients share. The driver's own errors need a real login. */
class FailuresTest {
  private static final Path TABLE = Path.of("../../conformance/testdata/postgresql-errors.json");

  static Stream<Named<Json>> cases() throws IOException {
    return Json.parse(Files.readAllBytes(TABLE)).objects("cases").stream()
        .filter(row -> !row.text("at").equals("connect"))
        .map(row -> Named.of(row.text("at") + ": " + row.text("message"), row));
  }

  @ParameterizedTest
  @MethodSource("cases")
  void verdict(Json row) {
    Failures failures = new Failures("db");
    SQLException cause = errorOf(row);
    RpcException error =
        switch (row.text("at")) {
          case "login" -> failures.ofLogin(cause);
          default -> failures.ofStatement(cause, /* isReadOnly= */ false);
        };
    boolean logsInAgain = Failures.breaksConnection(cause) && error.isTransient();
    boolean isReadOnly = row.text("verdict").equals("read-only") && logsInAgain;
    assertEquals(row.text("verdict"), isReadOnly ? "read-only" : verdictOf(error));
    if (!row.text("advice").isEmpty()) {
      assertEquals(
          row.text("advice").equals("set-up"), error.getMessage().contains(Failures.SET_UP));
    }
  }

  private static SQLException errorOf(Json row) {
    if (row.text("constraint").isEmpty()) {
      return new SQLException("FATAL: " + row.text("message"), row.text("sqlstate"));
    }
    String fields =
        "SERROR\0C%s\0M%s\0n%s\0"
            .formatted(row.text("sqlstate"), row.text("message"), row.text("constraint"));
    return new PSQLException(new ServerErrorMessage(fields));
  }

  private static String verdictOf(RpcException error) {
    if (error.kind().equals("denied")) {
      return "denied";
    }
    if (!error.isTransient() || error.isMisconfigured()) {
      return "permanent";
    }
    return Failures.isMissing(error) ? "missing" : "temporary";
  }
}
