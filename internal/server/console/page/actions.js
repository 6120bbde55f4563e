// Each operator action names the grant or closing that its dialog shows, so the
// server refuses it if the lock has changed hands in the meantime.

/** @import {CallError} from "./api.js" */
/** @import {Holder, Inspection, Owner} from "./types.js" */
import { call, saveToken } from "./api.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { duration, printable } from "./format.js";

const holderChanged = "The holder changed: this grant has already ended. Nothing was revoked.";

/** @param {string} tone @param {string} text */
function notice(tone, text) {
  return h("p", { class: `notice ${tone}` }, text);
}

/** @param {string} lock @param {Owner | undefined} who @param {Record<string, string>} more */
function facts(lock, who, more) {
  const all = { Lock: lock, Identity: who?.identity, Label: who ? printable(who.label) : "Unknown", Host: printable(who?.host), Session: who?.sessionId, ...more };
  return h("dl", { class: "facts" }, ...Object.entries(all).flatMap(([name, text]) => (text ? [h("dt", {}, name), h("dd", {}, text)] : [])));
}

/** @param {CallError} error */
function failure({ kind, outcome, message }) {
  if (outcome !== "no") return [notice("warn", `The outcome is unknown: ${message}. Check the lock before you try again.`)];
  return [notice("bad", kind === "not-held" ? holderChanged : `Nothing was changed: ${message}.`)];
}

/** Revokes a grant after a confirmation. @param {string} lock @param {Holder} holder */
export function revoke(lock, holder) {
  ask("Revoke this grant?", [
    facts(lock, holder, { Token: holder.tokenNumber, "Held for": duration(holder.heldMs) }),
    h("p", {}, "The holder is told to stop. Its grant ends when it releases the lock, or after one session TTL. ",
      "If the holder is gone, such as an abandoned pipeline, choose “Free now” afterwards. The action is recorded.",
      holder.shared && " New requests wait until all shared holders have left."),
  ], "Revoke", () => call("LockService/RevokeGrant", { lock, grant: holder.grant }).then(({ revision, revocationToken, note }) => {
    if (!revision && !revocationToken) return [notice("bad", holderChanged)];
    return [
      notice("good", revision ? "The grant is revoked." : "The grant was already revoked."),
      revocationToken && h("p", {}, "To block the holder's writes now, arm its gates with ", h("code", {}, revocationToken)),
      note && h("p", {}, note),
    ];
  }, failure));
}

/** Frees a revoked grant without waiting for its holder. @param {string} lock @param {Holder} holder */
export function freeNow(lock, holder) {
  ask("Free this lock now?", [
    facts(lock, holder, { Token: holder.tokenNumber, "Held for": duration(holder.heldMs) }),
    h("p", {}, "The grant ends at once, and the next client can get the lock. If this holder is still working, only a gate stops its writes. The action is recorded."),
  ], "Free now", () => call("LockService/RevokeGrant", { lock, grant: holder.grant, now: true }).then(({ revision }) => [
    revision ? notice("good", "The grant has ended.") : notice("bad", holderChanged),
  ], failure));
}

/** Ends a once-per period after a confirmation. @param {Inspection} inspection */
export function reopen({ lock, closingRevision }) {
  ask("Reopen this lock?", [
    facts(lock.name, lock.closedBy, { "Opens in": duration(lock.opensInMs) }),
    h("p", {}, "The once-per period ends now, so the job can run a second time. Holders keep their grants. The action is audited."),
  ], "Reopen", () => call("PeriodService/ReopenLock", { lock: lock.name, ifClosingRevision: closingRevision }).then(({ opensInMs }) => [
    notice("good", opensInMs ? `The period has ended. A lock-delay keeps the lock closed for ${duration(opensInMs)}.` : "The lock is open."),
  ], failure));
}

/** Asks for a token, and keeps it if the server accepts it. @param {() => void} done */
export function signIn(done) {
  ask("Sign in", [
    h("label", {}, "Access token", h("input", { name: "token", type: "password", required: "", autocomplete: "current-password" })),
    h("p", {}, "The token is kept until you sign out or close this tab."),
  ], "Sign in", async (form) => {
    const text = String(form.get("token")).trim();
    if (!/^[ -~]+$/.test(text)) throw new Error("A token has only printable ASCII characters. Copy it again.");
    saveToken(await acceptedToken(text));
    done();
  });
}

/** Returns the token in TOKEN or NAME:TOKEN. An operator's token may itself have a colon, so the server decides. @param {string} text */
async function acceptedToken(text) {
  const afterName = text.slice(text.indexOf(":") + 1).trim();
  for (const token of new Set([afterName || text, text])) {
    const who = await call("AccessService/WhoAmI", {}, undefined, token);
    if (who.operator || (who.identity && who.identity !== "anonymous")) return token;
  }
  throw new Error("The server does not accept this token.");
}
