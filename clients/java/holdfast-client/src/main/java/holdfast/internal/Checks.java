package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.InvalidException;
import java.net.URLEncoder;
import java.text.Normalizer;
import java.time.Duration;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Validates arguments. Each method takes the argument's name first, for its message. */
public final class Checks {
  /** The limit on the length of a lock's name. */
  public static final int MAX_NAME_BYTES = 512;

  private static final int MAX_LABEL_BYTES = 256;
  private static final int MAX_QUOTED_CHARS = 80;

  // The ranges are fillers and variation selectors, which have no general category of their own.
  private static final Pattern INVISIBLE =
      Pattern.compile(
          "[\\p{Cc}\\p{Cf}\\p{Zl}\\p{Zp}\\x{34f}\\x{115f}\\x{1160}\\x{17b4}\\x{17b5}"
              + "\\x{180b}-\\x{180f}\\x{2065}\\x{3164}\\x{fe00}-\\x{fe0f}\\x{ffa0}"
              + "\\x{fff0}-\\x{fff8}\\x{e0000}-\\x{e0fff}]");

  private Checks() {}

  /** Returns a lock's name as it appears in a token. */
  public static String escape(String name) {
    return URLEncoder.encode(name, UTF_8)
        .replace("+", "%20")
        .replace("*", "%2A")
        .replace("%2F", "/")
        .replace("%7E", "~");
  }

  /** Checks a lock's name or a once-for key. */
  public static void name(String what, String name, int maxBytes) {
    boolean plain = isPrintableAscii(requireNonNull(name, what));
    int size = plain ? name.length() : utf8(what, name).length;
    if (size < 1 || size > maxBytes) {
      throw new InvalidException(what + " has " + size + " bytes: want 1 to " + maxBytes);
    }
    if (plain) {
      return;
    }
    Matcher invisible = INVISIBLE.matcher(name);
    if (invisible.find()) {
      int character = name.codePointAt(invisible.start());
      String kind = Character.isISOControl(character) ? "control" : "invisible";
      throw new InvalidException(
          String.format("%s %s has the %s character U+%04X", what, quote(name), kind, character));
    }
    if (!Normalizer.isNormalized(name, Normalizer.Form.NFC)) {
      throw new InvalidException(
          what + " " + quote(name) + " is not in Unicode normal form C: use java.text.Normalizer");
    }
  }

  /** Checks a label or an audience. */
  public static String label(String what, String text) {
    if (utf8(what, text).length > MAX_LABEL_BYTES) {
      throw new InvalidException(what + " is longer than " + MAX_LABEL_BYTES + " bytes");
    }
    if (text.chars().anyMatch(Character::isISOControl)) {
      throw new InvalidException(what + " has a control character");
    }
    return text;
  }

  /** Encodes text, and refuses a lone surrogate, which Java would turn into a question mark. */
  public static byte[] utf8(String what, String text) {
    if (!UTF_8.newEncoder().canEncode(requireNonNull(text, what))) {
      throw new InvalidException(what + " is not valid Unicode");
    }
    return text.getBytes(UTF_8);
  }

  /** Checks that a duration is zero or more. */
  public static Duration notNegative(String what, Duration value) {
    if (requireNonNull(value, what).isNegative()) {
      throw new InvalidException(what + " is " + value + ": want zero or more");
    }
    return value;
  }

  /** Checks that a duration is within inclusive bounds. */
  public static Duration between(String what, Duration value, Duration least, Duration most) {
    if (requireNonNull(value, what).compareTo(least) < 0 || value.compareTo(most) > 0) {
      throw new InvalidException(what + " is " + value + ": want " + least + " to " + most);
    }
    return value;
  }

  /** Quotes foreign text for a message: shortened, and on one line. */
  public static String quote(String text) {
    boolean cut = text.length() > MAX_QUOTED_CHARS;
    String shown = cut ? text.substring(0, MAX_QUOTED_CHARS) + "..." : text;
    return '"' + INVISIBLE.matcher(shown).replaceAll("?") + '"';
  }

  private static boolean isPrintableAscii(String text) {
    for (int i = 0; i < text.length(); i++) {
      if (text.charAt(i) < ' ' || text.charAt(i) > '~') {
        return false;
      }
    }
    return true;
  }
}
