package holdfast.internal.session;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.internal.rpc.Json;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class GrantHistoryTest {
  private static final long OWN = 5;

  // A number of 0 stands for no such entry, and an empty verdict for "unknown".
  @ParameterizedTest(name = "{0}")
  @CsvSource(
      textBlock =
          """
          # case,                               holder, ending, last, keepsAll, verdict
          still held,                           5, 0, 0, false, false
          held by another,                      6, 0, 0, false, true
          a later hold in the history,          0, 6, 0, false, true
          a server lists its end,               0, 5, 0, true,  false
          a server has forgotten it,            0, 0, 0, true,
          a short hold may follow on the engine,0, 5, 0, false,
          the last grant of a job's lock,       0, 0, 5, false, false
          a short hold of a job's lock,         0, 5, 6, true,  true
          """)
  void successorIsDeniedOnlyWithProof(
      String name, long holder, long ending, long last, boolean keepsAll, Boolean verdict) {
    Json lock = Json.EMPTY.with("holders", List.of(Json.EMPTY.with("tokenNumber", holder)));
    Json ended = Json.EMPTY.with("event", Json.EMPTY.with("tokenNumber", ending));
    Json inspection =
        Json.EMPTY.with("lock", lock).with("ended", List.of(ended)).with("lastNumber", last);
    assertEquals(
        Optional.ofNullable(verdict), GrantHistory.findSuccessor(inspection, OWN, keepsAll));
  }
}
