package holdfast.internal.engine;

import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;

/** Turns the answers of the SQL into the messages that a server would send. */
final class Answers {
  private Answers() {}

  static String token(String lock, String prefix) {
    return prefix + Checks.escape(lock);
  }

  static Json grant(Claim claim) {
    Json grant =
        Json.EMPTY
            .with("number", claim.id)
            .with("token", claim.token)
            .with("tokenNumber", claim.token.substring(0, claim.token.indexOf('@')))
            .with("unconfirmed", claim.extra == Claim.Extra.RUN);
    return Json.EMPTY.with("grant", grant);
  }

  /** Returns the response that says whether a grant had ended before the call. */
  static Json ended(boolean ended) {
    return Json.EMPTY.with("ended", ended);
  }

  /** Converts an ending of the query "read history". */
  static Json ending(Json ending) {
    Json event =
        Json.EMPTY.with("tokenNumber", ending.text("Number")).with("cause", ending.text("Cause"));
    return Json.EMPTY.with("event", event);
  }

  /** Converts a holder of the query "read lock". */
  static Json listedHolder(String lock, Json listed) {
    Json holder =
        heldUnder(lock, listed.text("TokenPrefix"))
            .with("label", listed.text("Label"))
            .with("host", listed.text("Host"))
            .with("heldMs", listed.number("Held") / Clock.MILLISECOND)
            .with("revoked", listed.has("RevokeCause"))
            .with("revokeCause", listed.text("RevokeCause"));
    // A minimum inherits the lock from its job, but is no successor of that job.
    boolean isMinimum = listed.text("Kind").equals("minimum");
    return isMinimum ? holder : holder.with("tokenNumber", listed.text("Number"));
  }

  static Json run(Json run) {
    return Json.EMPTY
        .with("key", run.text("Key"))
        .with("outcome", run.text("Outcome"))
        .with("attempts", run.number("Attempts"))
        .with("label", run.text("Label"))
        .with("host", run.text("Host"));
  }

  /** Returns the error for an acquire of a session in the state "refused". */
  static RpcException refused(String session, String lock, Json answer) {
    String subject = "lock " + Checks.quote(lock);
    if (answer.has("limit_in_use")) {
      String advice = ": use that limit, or wait until it has no holders or waiters";
      return RpcException.refusal(
          "limit",
          subject + " is in use with limit " + answer.text("limit_in_use") + advice,
          Json.EMPTY.with("limitInUse", answer.number("limit_in_use")));
    }
    if (answer.has("schemas")) {
      return takenInOtherSchema(lock, answer.object("schemas"), "lock");
    }
    if (!answer.has("holder")) {
      return RpcException.refusal("busy", subject + " is busy", Json.EMPTY);
    }
    Json found = answer.object("holder");
    Json holder =
        heldUnder(lock, found.text("token_prefix"))
            .with("label", found.text("label"))
            .with("host", found.text("host"))
            .with("heldMs", found.number("held_ms"));
    Json info = Json.EMPTY.with("holder", holder);
    return found.text("session").equals(session)
        ? RpcException.refusal("held-by-you", subject + " is held by this client", info)
        : RpcException.refusal("busy", subject + " is busy", info);
  }

  /** Returns the error for an acquire in the state "used". */
  static RpcException used(String lock, Json answer) {
    // A run counts only if it is this application's, or staging's would pass for production's.
    if (answer.has("schemas")) {
      return takenInOtherSchema(lock, answer.object("schemas"), "key");
    }
    Json run = answer.object("run");
    String message =
        "lock %s: key %s is used (%s)"
            .formatted(Checks.quote(lock), Checks.quote(run.text("Key")), run.text("Outcome"));
    return RpcException.refusal("closed", message, Json.EMPTY.with("run", run(run)));
  }

  private static RpcException takenInOtherSchema(String lock, Json schemas, String taken) {
    String message =
        "job %s has not run in schema %s, because a run in schema %s has its %s, and all schemas of a database share its locks: give two environments different lock names, or give all parts of one application the same schema"
            .formatted(
                Checks.quote(lock),
                Checks.quote(schemas.text("own")),
                Checks.quote(schemas.text("run")),
                taken);
    return RpcException.refusal("invalid", message, Json.EMPTY);
  }

  static RpcException notHeld() {
    return RpcException.refusal("not-held", "the grant has ended", Json.EMPTY);
  }

  private static Json heldUnder(String lock, String prefix) {
    return Json.EMPTY.with("token", token(lock, prefix)).with("shared", prefix.endsWith(".s0."));
  }
}
