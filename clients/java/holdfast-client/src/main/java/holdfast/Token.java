package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.internal.Checks;
import java.net.URLDecoder;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** A fencing token with its fields. {@link #toString} returns its text. */
public final class Token {
  /** What a token's holder may do. */
  public enum Mode {
    /** It holds the lock, or one of its permits, alone. */
    EXCLUSIVE,
    /** It holds the lock together with others. */
    SHARED,
    /** The token can arm a gate, but not write. */
    REVOCATION
  }

  private static final Pattern FORM =
      Pattern.compile(
          "(?<number>[1-9][0-9]{0,18})@(?!0{32})(?<domain>[0-9a-f]{32})"
              + "\\.(?<incarnation>[0-9a-f]{16})"
              + "\\.(?<mode>[xsr])(?<slot>0|[1-9][0-9]{0,9})(?<expired>e?)"
              + "\\.(?<lock>[!-~]+)");

  private final String text;
  private final long number;
  private final String domain;
  private final String incarnation;
  private final Mode mode;
  private final long slot;
  private final boolean expired;
  private final String lock;

  private Token(Matcher match) {
    text = match.group();
    number = Long.parseLong(match.group("number"));
    domain = match.group("domain");
    incarnation = match.group("incarnation");
    mode =
        switch (match.group("mode")) {
          case "x" -> Mode.EXCLUSIVE;
          case "s" -> Mode.SHARED;
          default -> Mode.REVOCATION;
        };
    slot = Integer.toUnsignedLong(Integer.parseUnsignedInt(match.group("slot")));
    expired = !match.group("expired").isEmpty();
    lock = URLDecoder.decode(match.group("lock"), UTF_8);
  }

  /**
   * Parses the canonical text of a token, such as {@code HOLDFAST_TOKEN} under {@code holdfast
   * run}.
   *
   * @throws RefusedException of the kind "malformed" for any other text
   */
  public static Token parse(String text) {
    Matcher match = FORM.matcher(text);
    IllegalArgumentException cause = null;
    try {
      if (match.matches()) {
        Token token = new Token(match);
        if (isLock(token.lock) && Checks.escape(token.lock).equals(match.group("lock"))) {
          return token;
        }
      }
    } catch (IllegalArgumentException e) {
      cause = e;
    }
    throw new RefusedException("malformed", "the text is not a fencing token", cause);
  }

  /**
   * Returns the stamp of a token's text, for conditional writes in MongoDB or DynamoDB.
   *
   * @throws RefusedException of the kind "malformed", "shared", "revocation" or "expired"
   */
  public static Stamp stamp(String text) {
    Token token = parse(text);
    if (token.mode != Mode.EXCLUSIVE) {
      String kind = token.mode == Mode.SHARED ? "shared" : "revocation";
      throw new RefusedException(kind, "only an exclusive token has a stamp");
    }
    if (token.expired) {
      throw new RefusedException("expired", "an expired token has no stamp");
    }
    String low = token.domain + "." + token.slot + "." + Checks.escape(token.lock) + "@";
    String high = low + String.format(Locale.ROOT, "%019d", token.number);
    return new Stamp(low, high, high + "." + token.incarnation);
  }

  /** Returns the number, which orders the tokens of one lock. */
  public long number() {
    return number;
  }

  /** Returns the fence domain of the service that issued the token. */
  public String domain() {
    return domain;
  }

  /** Returns the incarnation of that service, which changes when it is restored. */
  public String incarnation() {
    return incarnation;
  }

  /** Returns what the holder may do. */
  public Mode mode() {
    return mode;
  }

  /** Returns which of the lock's permits the holder has, from 0. */
  public long slot() {
    return slot;
  }

  /** Returns whether the token comes from a signed token that can no longer arm a gate. */
  public boolean isExpired() {
    return expired;
  }

  /** Returns the lock's name. */
  public String lock() {
    return lock;
  }

  @Override
  public boolean equals(@Nullable Object other) {
    return other instanceof Token token && text.equals(token.text);
  }

  @Override
  public int hashCode() {
    return text.hashCode();
  }

  @Override
  public String toString() {
    return text;
  }

  // Other engines issue tokens for names that a Holdfast server would refuse.
  private static boolean isLock(String name) {
    return name.getBytes(UTF_8).length <= Checks.MAX_NAME_BYTES
        && name.chars().noneMatch(Character::isISOControl);
  }
}
