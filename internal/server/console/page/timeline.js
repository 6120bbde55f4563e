/** @import {Inspection} from "./types.js" */
import { h } from "./dom.js";
import { ending } from "./ending.js";
import { duration } from "./format.js";
import { badge, card, owner, stack, table } from "./widgets.js";

/**
 * Draws the current and recent grants of a lock on one time axis, except those for the keys in its table of runs.
 * @param {Inspection} inspection
 * @param {boolean} live
 */
export function timeline(inspection, live) {
  const { lock, ended = [], historyMs } = inspection;
  const { runs = [] } = lock;
  const keys = new Set(runs.map((run) => run.key));
  const holding = live ? { tone: "info", text: "Still held" } : { tone: "plain", text: "Last seen held" };
  // from and to are milliseconds before now.
  const current = (lock.holders ?? []).filter((who) => who.grant !== runs[0]?.grant).slice(0, 50).map((who) => (
    { who, from: Number(who.heldMs ?? 0), to: 0, held: duration(who.heldMs), ...holding, detail: "" }));
  const past = ended.filter(({ event }) => !keys.has(event.onceFor ?? "")).map((grant) => {
    const { event: who, agoMs, heldMs } = grant;
    const to = Number(agoMs ?? 0);
    const from = heldMs ? to + Number(heldMs) : Number(historyMs ?? 0);
    const { tone, text, by, freedBy } = ending(inspection, grant);
    const detail = `${duration(to)} ago${by && `, by ${by}`}${freedBy && `, freed by ${freedBy}`}`;
    return { who, from, to, held: `${heldMs ? "" : "over "}${duration(from - to)}`, tone, text, detail };
  });
  const grants = [...current, ...past];
  if (runs.length > 0 && grants.length === 0) return undefined;
  const span = Math.max(1000, ...grants.map((g) => g.from));
  return card("Timeline", `The cluster's event history covers ${duration(historyMs)}`,
    table("Timeline", ["Token", "Holder", `${duration(span)} ago → now`, "Held for", "Outcome"], grants.map((g) => [
      g.who.grant, h("code", {}, g.who.tokenNumber), owner(g.who), bar(g, span), g.held, stack(badge(g.tone, g.text), g.detail),
    ]), "No grant of this lock is in the event history."));
}

/** @param {{from: number, to: number, tone: string}} grant @param {number} span */
function bar({ from, to, tone }, span) {
  const width = Math.max((100 * (from - to)) / span, 1);
  const x = Math.min(100 - (100 * from) / span, 100 - width);
  return h("svg", { class: `track ${tone}`, role: "img", "aria-label": `Granted ${duration(from)} ago` },
    h("rect", { x: `${x}%`, width: `${width}%`, height: "100%", rx: "3" }));
}
