package holdfast;

import java.util.Locale;

/** Why a lock is no longer held. */
public enum LossReason {
  /** The lease expired while this process was paused. */
  EXPIRED("the lease expired while this process was paused"),
  /** The lease expired because it could not be renewed. */
  UNREACHABLE("the lease expired because it could not be renewed"),
  /** The service has ended the session. */
  SESSION_ENDED("the service has ended the session"),
  /** An operator revoked the grant. */
  REVOKED("an operator revoked it"),
  /** The maximum hold time has passed. */
  MAX_HOLD("its maximum hold time has passed"),
  /** The client was closed. */
  CLOSED("the client was closed"),
  /** The holder released it. */
  RELEASED("it was released");

  private final String explanation;

  LossReason(String explanation) {
    this.explanation = explanation;
  }

  /** Returns the name that the clients in all languages use, such as "session-ended". */
  public String code() {
    return name().toLowerCase(Locale.ROOT).replace('_', '-');
  }

  String explanation() {
    return explanation;
  }
}
