package holdfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.InputStream;
import org.junit.jupiter.api.Test;

class BytecodeTest {
  // A concatenation that the JVM first links in a full heap can fail for the rest of the process.
  @Test
  void concatenationNeedsNoLinking() throws Exception {
    try (InputStream file = getClass().getResourceAsStream("LockLostException.class")) {
      String bytecode = new String(file.readAllBytes(), ISO_8859_1);
      assertTrue(bytecode.contains("is no longer held"));
      assertFalse(bytecode.contains("StringConcatFactory"));
    }
  }
}
