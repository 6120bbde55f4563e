/** @import {Query, Refusal, View} from "./types.js" */
import { call } from "./api.js";
import { h } from "./dom.js";
import { count, printable, time } from "./format.js";
import { badge, card, href, lockLink, stack, table } from "./widgets.js";

/** Loads the newest refusals. @param {Query} query @returns {Promise<View>} */
export async function loadRefusals({ allowStale, signal, who }) {
  const { records = [], read } = await call("LockService/ListRefusals", { limit: 100, allowStale }, signal);
  // The server omits what the caller may not see.
  const empty = who.enforced && !who.operator
    ? "No gate has reported a refused token for a lock that you may read."
    : "No gate has reported a refused token.";
  return {
    title: "Refusals",
    poll: { afterRevision: read.revision },
    render: () => [
      h("h1", {}, "Refusals"),
      refusalCard(records.map((record) => record.token).reverse(), empty),
      who.enforced && h("p", {}, "Requests that a quota or a missing right refused are counted under ", h("a", { href: href({ view: "identities" }) }, "Identities"), "."),
    ],
  };
}

/** Lists tokens that gates refused. @param {Refusal[]} refusals @param {string} empty */
export function refusalCard(refusals, empty) {
  return card("Refused by gates", "Newest first", table("Refusals", ["Lock", "Gate", "Reason", "Token offered", "Gate had seen", "Count"], refusals.map((r) => [
    `${r.lock} ${r.gate} ${r.offered}`,
    stack(r.lock && lockLink(r.lock), time(r.last)),
    stack(printable(r.gate), printable(r.place)),
    badge("bad", r.ahead ? "forked domain" : `${r.kind} ${r.use ?? ""}`),
    stack(token(r.offered), r.from && `from ${printable(r.from)}`),
    token(r.seen),
    count(r.count),
  ]), empty));
}

/** Shows a token's number, with the whole token as a tooltip. @param {string} [text] */
function token(text) {
  return text && h("code", { title: text }, text.split("@")[0]);
}
