/** @import {Inspection, Lock, Run} from "./types.js" */
import { h } from "./dom.js";
import { loss } from "./ending.js";
import { count, duration, printable, time } from "./format.js";
import { badge, card, owner, stack, table } from "./widgets.js";

/** @type {Record<string, [tone: string, text: string]>} */
const outcomes = {
  running: ["info", "Running"],
  succeeded: ["good", "Succeeded"],
  failed: ["bad", "Failed"],
  lost: ["bad", "Lost"],
  "not-started": ["bad", "Not started"],
};

/** @param {Run} run @returns {[tone: string, text: string]} */
function outcomeOf({ outcome }) {
  return outcomes[outcome] ?? ["plain", outcome];
}

/** Says how the newest run of a job ended, if it has ended. @param {Lock} lock */
export function lastRunBadge({ runs: [run] = [] }) {
  if (!run || run.outcome === "running") return undefined;
  const [tone, text] = outcomeOf(run);
  const ago = `${duration(run.endedAgoMs)} ago`;
  return run.dismissed ? badge("plain", `Last run ${ago}, dismissed`) : badge(tone, `Last run ${text.toLowerCase()} ${ago}`);
}

/** Shows an outcome with its cause and exit status. @param {Run} run @param {Inspection} [inspection] */
export function outcomeCell(run, inspection) {
  const { exitCode, signal } = run;
  const exit = (exitCode || signal) && `Exit code ${exitCode ?? 0}${signal ? ` after ${printable(signal)}` : ""}`;
  const [tone, text] = outcomeOf(run);
  const outcome = run.dismissed ? badge("plain", `${text}, dismissed`) : badge(tone, text);
  return stack(outcome, [loss(run, inspection), exit, printable(run.reason)].filter(Boolean).join(". "));
}

/** Shows the key of a run or a waiter. @param {string} [key] */
export function keyCell(key) {
  return key && h("span", { class: "name" }, printable(key));
}

/** @param {Run} [run] @returns {Node[]} */
function earlierAttempts(run) {
  if (!run) return [];
  const details = [outcomeOf(run)[1], run.host && `on ${printable(run.host)}`, `${duration(run.endedAgoMs)} ago`, run.exitCode && `with exit code ${run.exitCode}`];
  return [h("small", { class: "attempt" }, `${count(run.attempts)}: ${details.filter(Boolean).join(" ")}`), ...earlierAttempts(run.previous)];
}

/**
 * Lists the remembered runs of a job, if there are any.
 * @param {Inspection} inspection @param {boolean} countsAll the console of a database does not count a lock's older keys
 */
export function runsCard(inspection, countsAll) {
  const { runs = [], runCount = 0, lastSuccess, forgottenEarly = 0 } = inspection.lock;
  const latest = `Latest ${count(runs.length)}${countsAll ? ` of ${count(runCount)}` : ""}`;
  const total = runs.length < runCount ? latest : `${count(runCount)} in total`;
  const success = lastSuccess ? `Last success ${duration(lastSuccess.endedAgoMs)} ago` : "No success is remembered";
  return runCount > 0 && card("Runs", `${total} · ${success}`,
    forgottenEarly > 0 && h("p", { class: "notice warn" }, `Keys forgotten early, because there were too many: ${count(forgottenEarly)}. They can run again.`),
    table("Runs", ["Key", "Outcome", "Client", "Token", "Started", "Took", "Attempt"], runs.map((run) => [
      run.key,
      keyCell(run.key),
      outcomeCell(run, inspection),
      owner(run),
      h("code", {}, run.grant),
      stack(`${duration(run.startedAgoMs)} ago`, time(run.started)),
      run.ended && duration(Math.max(0, Number(run.startedAgoMs ?? 0) - Number(run.endedAgoMs ?? 0))),
      h("div", {}, count(run.attempts), ...earlierAttempts(run.previous)),
    ]), "Only the keys and outcomes of these runs are kept."));
}
