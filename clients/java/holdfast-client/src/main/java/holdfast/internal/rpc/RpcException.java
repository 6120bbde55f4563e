package holdfast.internal.rpc;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.DeniedException;
import holdfast.HeldByYouException;
import holdfast.Holder;
import holdfast.HoldfastException;
import holdfast.InvalidException;
import holdfast.LimitException;
import holdfast.Run;
import holdfast.UnavailableException;
import holdfast.internal.Checks;
import holdfast.internal.config.Address;
import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLException;
import org.jspecify.annotations.Nullable;

/**
 * The failure of one attempt of a call. It has no stack trace, because it arises on the client's
 * threads; {@link #toPublic} makes the exception for the caller.
 */
public final class RpcException extends Exception {
  private static final long serialVersionUID = 1L;
  private static final String UNAVAILABLE = "unavailable";
  private static final String DENIED = "denied";
  private static final String SESSION_LOST = "session-lost";

  // Errors from the RPC layer have only a code.
  private static final Map<String, String> KIND_OF_CODE =
      Map.of(
          "invalid_argument",
          "invalid",
          "unimplemented",
          "unsupported",
          "permission_denied",
          DENIED,
          "unauthenticated",
          DENIED);

  private enum Nature {
    /** The service's final answer. */
    FINAL,
    /** The call must be sent again, unchanged. */
    TRANSIENT,
    /** Like TRANSIENT, but waiting is unlikely to help. */
    MISCONFIGURED
  }

  private final Nature nature;
  private final String kind;
  private final transient Json info;

  private RpcException(
      Nature nature, String kind, String message, Json info, @Nullable Throwable cause) {
    super(message, cause, /* enableSuppression= */ false, /* writableStackTrace= */ false);
    this.nature = nature;
    this.kind = kind;
    this.info = info;
  }

  /** Returns a transient failure. */
  public static RpcException unavailable(String message, @Nullable Throwable cause) {
    return new RpcException(Nature.TRANSIENT, UNAVAILABLE, message, Json.EMPTY, cause);
  }

  /** Returns the failure of calls whose session has ended. */
  public static RpcException sessionLost() {
    return new RpcException(Nature.FINAL, SESSION_LOST, "the session has ended", Json.EMPTY, null);
  }

  /** Returns the final answer of an engine, or of a service in this process. */
  public static RpcException refusal(String kind, String message, Json info) {
    return new RpcException(Nature.FINAL, kind, message, info, null);
  }

  /** Returns a failure that is retried, although waiting is unlikely to help. */
  public static RpcException misconfigured(
      String message, boolean denied, @Nullable Throwable cause) {
    String kind = denied ? DENIED : UNAVAILABLE;
    return new RpcException(Nature.MISCONFIGURED, kind, message, Json.EMPTY, cause);
  }

  /** Classifies the ErrorInfo of a frame. */
  static RpcException ofFrame(Address address, Json info) {
    return ofService(address, info.text("kind"), info.text("outcome"), info.text("message"), info);
  }

  /** Classifies a response that is not a call's result. */
  static RpcException ofResponse(Address address, HttpConnection.Response response) {
    Json parsed = Json.parse(response.body());
    Json body = parsed != null ? parsed : Json.EMPTY;
    List<Json> details = body.objects("details");
    Json info = details.isEmpty() ? Json.EMPTY : details.get(0).object("debug");
    // The first release names the kind and the outcome only in the body.
    String kind = response.headers().getOrDefault("holdfast-error-kind", info.text("kind"));
    String outcome =
        response.headers().getOrDefault("holdfast-error-outcome", info.text("outcome"));
    if (kind.isEmpty()) {
      kind = KIND_OF_CODE.getOrDefault(body.text("code"), "");
    }
    if (kind.isEmpty()) {
      return ofStranger(address, response);
    }
    return ofService(address, kind, outcome, body.text("message"), info);
  }

  /** Describes an attempt that got no response. */
  static RpcException ofNetwork(Address address, IOException error) {
    String reason = String.valueOf(error.getMessage());
    if (error instanceof SSLException) {
      return ofTls(address, error, reason);
    }
    if (error instanceof UnknownHostException && !reason.contains("Temporary")) {
      return misconfigured(address + ": the host is unknown", false, error);
    }
    if (error instanceof ProtocolException) {
      return misconfigured(address + ": " + reason + ": is it a Holdfast server?", false, error);
    }
    if (error instanceof SocketTimeoutException) {
      return unavailable(address + " did not answer in time", error);
    }
    return unavailable(address + ": " + reason, error);
  }

  /** Converts a Holder message. */
  public static Holder holderOf(Json holder) {
    // Errors name a holder's token, but not its number.
    String token = holder.text("token");
    boolean numbered = token.matches("[0-9]{1,18}@.*");
    return new Holder(
        holder.text("label"),
        holder.text("host"),
        token,
        numbered ? Long.parseLong(token.split("@", 2)[0]) : holder.number("tokenNumber"),
        holder.flag("shared"),
        Duration.ofMillis(holder.number("heldMs")),
        holder.flag("revoked"));
  }

  /** Returns the service's name for the error. */
  public String kind() {
    return kind;
  }

  /** Returns whether the call must be sent again. */
  public boolean isTransient() {
    return nature != Nature.FINAL;
  }

  /** Returns whether the session has ended. */
  public boolean isSessionLost() {
    return nature == Nature.FINAL && kind.equals(SESSION_LOST);
  }

  /** Returns whether the service has said that the lock is held. */
  public boolean isBusy() {
    return nature == Nature.FINAL && (kind.equals("busy") || kind.equals("held-by-you"));
  }

  /** Returns whether a quota is full only until other holders end. */
  public boolean lacksRoom() {
    return kind.equals("limit") && List.of("sessions", "locks").contains(info.text("quota"));
  }

  /** Returns the other limit with which the lock is in use, or 0 if that is not the cause. */
  public long limitInUse() {
    return info.number("limitInUse");
  }

  /** Returns whether the attempt ran out of time, so that the next one should get more. */
  public boolean isTimeout() {
    return getCause() instanceof SocketTimeoutException;
  }

  /** Returns whether waiting is unlikely to help. */
  public boolean isMisconfigured() {
    return nature == Nature.MISCONFIGURED;
  }

  boolean isDenied() {
    return kind.equals(DENIED);
  }

  /** Returns the leader that a follower has named, or "". */
  String leaderAddress() {
    return info.text("leaderAddress");
  }

  /** Returns the term of that leader. */
  long term() {
    return info.number("term");
  }

  @Override
  public String getMessage() {
    return String.valueOf(super.getMessage());
  }

  /** Returns the holder that the service has named, if any. */
  public @Nullable Holder holder() {
    return info.has("holder") ? holderOf(info.object("holder")) : null;
  }

  /** Returns the exception for a caller that asked about this lock. */
  public HoldfastException toPublic(String lock) {
    String message = getMessage();
    Holder holder = holder();
    return switch (kind) {
      case "busy" -> new BusyException(message + describe(holder), lock, holder);
      case "held-by-you" -> new HeldByYouException(message, lock, holder);
      case "closed" ->
          new ClosedException(
              message, lock, Duration.ofMillis(info.number("opensInMs")), earlierRun());
      case "limit" -> new LimitException(message);
      case "invalid", "unsupported" -> new InvalidException(message);
      case DENIED -> new DeniedException(message, getCause());
      case UNAVAILABLE -> new UnavailableException(message, getCause());
      default -> new HoldfastException(kind, message, getCause());
    };
  }

  private @Nullable Run earlierRun() {
    if (!info.has("run")) {
      return null;
    }
    Json run = info.object("run");
    int attempts = (int) run.number("attempts");
    return new Run(
        run.text("key"), run.text("outcome"), attempts, run.text("label"), run.text("host"));
  }

  /** Returns the end of a message that names a holder, or "". */
  public static String describe(@Nullable Holder holder) {
    if (holder == null) {
      return "";
    }
    String place = holder.host().isEmpty() ? "" : " on " + holder.host();
    return " (holder: " + Checks.quote(holder.label()) + place + ")";
  }

  private static RpcException ofService(
      Address address, String kind, String outcome, String message, Json info) {
    String text = message.isEmpty() ? kind : message;
    if (outcome.equals("unknown") || kind.equals(UNAVAILABLE) || kind.equals("overloaded")) {
      return new RpcException(Nature.TRANSIENT, UNAVAILABLE, address + ": " + text, info, null);
    }
    return new RpcException(Nature.FINAL, kind, text, info, null);
  }

  /** Describes a response that comes from a proxy or another kind of server. */
  private static RpcException ofStranger(Address address, HttpConnection.Response response) {
    int status = response.status();
    String text = new String(response.body(), UTF_8).strip();
    String answer = address + " answered HTTP " + status + " " + Checks.quote(text);
    if (status >= 500 || status == 408 || status == 429) {
      return unavailable(answer, null);
    }
    if (text.contains("HTTPS")) {
      return misconfigured(address + " requires TLS: set HOLDFAST_CA or sslContext", false, null);
    }
    return misconfigured(
        answer + ": is it a Holdfast server?", status == 401 || status == 403, null);
  }

  private static RpcException ofTls(Address address, IOException error, String reason) {
    if (error.getCause() instanceof CertificateException) {
      return misconfigured(
          String.format(
              "the certificate of %s is not trusted (%s): check HOLDFAST_CA or sslContext, and"
                  + " the address",
              address, reason),
          false,
          error);
    }
    if (reason.contains("alert") && (reason.contains("certificate") || reason.contains("_ca"))) {
      return misconfigured(
          String.format(
              "%s requires a client certificate that it trusts (%s): check HOLDFAST_CERT and"
                  + " HOLDFAST_KEY, or sslContext",
              address, reason),
          true,
          error);
    }
    if (reason.contains("nrecognized")) {
      return misconfigured(
          address + " does not speak TLS: remove HOLDFAST_CA or sslContext, and https",
          false,
          error);
    }
    return unavailable(address + ": " + reason, error);
  }
}
