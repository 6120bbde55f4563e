/** @import {Query, View} from "./types.js" */
import { call, idParam } from "./api.js";
import { h } from "./dom.js";
import { count, printable, time } from "./format.js";
import { badge, card, pages, stack, table } from "./widgets.js";

const pageSize = 50;
/** @type {Record<string, string>} */
const tones = { done: "good", unchanged: "plain", begun: "plain", refused: "warn", unknown: "warn", denied: "bad" };

/** Loads a page of the audit. @param {Query} query @returns {Promise<View>} */
export async function loadAudit({ params, allowStale, signal }) {
  const page = idParam(params, "page");
  // Followers do not forward ListAudit, so it reads this member's copy. The other call
  // fails if this member is cut off from the quorum.
  const [{ records = [], read }] = await Promise.all([
    call("LockService/ListAudit", { limit: pageSize + 1, beforeRevision: page || "0", allowStale: true }, signal),
    call("LockService/ListRefusals", { limit: 1, allowStale }, signal),
  ]);
  const shown = records.reverse().slice(0, pageSize);
  return {
    title: "Audit",
    poll: { afterRevision: read.revision },
    render: () => [
      h("h1", {}, "Audit"),
      card("Operator calls, newest first", pages({ view: "audit" }, page, records.length > pageSize ? shown.at(-1)?.revision : ""),
        table("Audit", ["Call", "Target", "Authenticated as", "Stated name", "Outcome"], shown.map(({ revision, call: c }) => [
          revision,
          stack(c.call, time(c.told)),
          stack(printable(c.on), false),
          stack(printable(c.credential) || "Not authenticated", c.peer && `from ${printable(c.peer)}`),
          stack(printable(c.by), false),
          stack(badge(tones[c.outcome] ?? "plain", c.outcome), c.count > 1 ? `${count(c.count)} times` : c.kind !== c.outcome && c.kind),
        ]), "No operator call is recorded.")),
    ],
  };
}
