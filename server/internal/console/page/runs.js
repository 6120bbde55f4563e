/** @import {Lock, Run} from "./types.js" */
import { h } from "./dom.js";
import { count, duration, printable, time } from "./format.js";
import { badge, card, owner, stack, table } from "./widgets.js";

/** @type {Record<string, [tone: string, text: string]>} */
const outcomes = {
  running: ["info", "Running"],
  succeeded: ["good", "Succeeded"],
  failed: ["bad", "Failed"],
  lost: ["bad", "Lost"],
};

/** @param {Run} run @returns {[tone: string, text: string]} */
function outcomeOf({ outcome }) {
  return outcomes[outcome] ?? ["plain", outcome];
}

/** Says how the newest run of a job ended, if it has ended. @param {Lock} lock */
export function lastRunBadge({ runs: [run] = [] }) {
  if (!run || run.outcome === "running") return undefined;
  const [tone, text] = outcomeOf(run);
  return badge(tone, `Last run ${text.toLowerCase()}`);
}

/** Lists the remembered runs of a job, if there are any. @param {Lock} lock */
export function runsCard({ runs = [], lastSuccess }) {
  const note = lastSuccess ? `Last success ${duration(lastSuccess.endedAgoMs)} ago` : "No success is remembered";
  return runs.length > 0 && card("Runs", note, table("Runs", ["Key", "Outcome", "Client", "Started", "Took", "Attempt"], runs.map((run) => [
    run.key,
    h("span", { class: "name" }, printable(run.key)),
    badge(...outcomeOf(run)),
    owner(run),
    stack(`${duration(run.startedAgoMs)} ago`, time(run.started)),
    run.ended && duration(Math.max(0, Number(run.startedAgoMs ?? 0) - Number(run.endedAgoMs ?? 0))),
    count(run.attempts),
  ])));
}
