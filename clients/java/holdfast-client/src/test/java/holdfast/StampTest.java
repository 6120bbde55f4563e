package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import holdfast.internal.rpc.Json;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The vectors that the clients in all languages share. */
class StampTest {
  @Test
  void stampsAgree() throws IOException {
    for (Json vector : vectors("stamps")) {
      assertEquals(
          new Stamp(vector.text("low"), vector.text("high"), vector.text("value")),
          Token.stamp(vector.text("token")));
    }
  }

  @Test
  void tokensThatCannotWriteAreRefused() throws IOException {
    for (Json vector : vectors("refused")) {
      var refusal = assertThrows(RefusedException.class, () -> Token.stamp(vector.text("token")));
      assertEquals(vector.text("kind"), refusal.kind());
    }
  }

  @Test
  void rangeHasExactlyTheOlderStamps() throws IOException {
    for (Json vector : vectors("claims")) {
      String stored = Token.stamp(vector.text("stored")).value();
      Stamp offered = Token.stamp(vector.text("offered"));
      boolean older = offered.low().compareTo(stored) <= 0 && stored.compareTo(offered.high()) <= 0;
      assertEquals(
          vector.flag("admitted"), older || stored.equals(offered.value()), vector.text("name"));
    }
  }

  private static List<Json> vectors(String group) throws IOException {
    Path file = Path.of("../../conformance/testdata/stamps.json");
    List<Json> vectors = Json.parse(Files.readAllBytes(file)).objects(group);
    assertFalse(vectors.isEmpty(), group);
    return vectors;
  }
}
