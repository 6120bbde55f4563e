package holdfast.internal.rpc;

/** Identifies an open session in requests. */
public final class SessionRef {
  private final String attached;
  private final String withSecret;

  /** Creates the reference. The secret is hexadecimal. */
  public SessionRef(long id, String secret) {
    String start = "\"session\":{\"id\":\"" + Long.toUnsignedString(id) + "\"";
    attached = start + "}";
    withSecret = start + ",\"secret\":\"" + secret + "\"}";
  }

  /** Returns the field for a connection that the session is attached to. */
  String attachedField() {
    return attached;
  }

  /** Returns the field that proves ownership of the session. */
  public String field() {
    return withSecret;
  }
}
