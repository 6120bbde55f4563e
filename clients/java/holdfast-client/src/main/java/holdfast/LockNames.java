package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.internal.Checks;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.HexFormat;
import java.util.List;

/** The rules for lock names that the clients in all languages share. */
public final class LockNames {
  private static final Comparator<String> BY_BYTES =
      Comparator.comparing(name -> name.getBytes(UTF_8), Arrays::compareUnsigned);

  private LockNames() {}

  /**
   * Checks that the service accepts a name: 1 to 512 bytes in Unicode normal form C, without
   * control or invisible characters.
   *
   * @throws InvalidException if it does not
   */
  public static void validate(String name) {
    Checks.name("lock name", name, Checks.MAX_NAME_BYTES);
  }

  /** Returns the distinct names in the order in which a lock set takes them. */
  public static List<String> order(Collection<String> names) {
    return names.stream().distinct().sorted(BY_BYTES).toList();
  }

  /** Returns the UUID that every holder of the lock derives for the operation. */
  public static String idempotencyKey(String lock, String operation) {
    if (operation.isEmpty()) {
      throw new InvalidException("operation is empty");
    }
    byte[] text = Checks.utf8("operation", "holdfast idempotency 1\n" + lock + "\n" + operation);
    String hex;
    try {
      hex = HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(text));
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("every Java platform has SHA-256", e);
    }
    return String.join(
        "-",
        hex.substring(0, 8),
        hex.substring(8, 12),
        "8" + hex.substring(13, 16),
        "8" + hex.substring(17, 20),
        hex.substring(20, 32));
  }
}
