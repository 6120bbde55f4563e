/** @import {EndedGrant, Inspection, Past} from "./types.js" */
import { serverTime } from "./clock.js";
import { h } from "./dom.js";
import { ending } from "./ending.js";
import { duration, printable, time } from "./format.js";
import { keyCell } from "./runs.js";
import { badge, card, owner, stack, table } from "./widgets.js";

const title = "Losses and long holds";

/** Lists the losses, failed runs and long holds that the answering member remembers. @param {Inspection} inspection */
export function pastCard(inspection) {
  const { past } = inspection;
  const { ended = [] } = past;
  const keyColumn = ended.some(({ event }) => event.onceFor) ? ["Key"] : [];
  const rows = ended.map((grant, place) => row(inspection, grant, place));
  return card(title, reach(past),
    past.omissions && h("p", { class: "notice warn" }, "A session ended with over 1,000 locks, and the record omits the rest."),
    table(title, ["Token", "Holder", "Ended", "Held for", "Outcome", ...keyColumn], rows, "No loss, failed run or long hold of this lock is recorded."));
}

/** Says how far back the record reaches. @param {Past} past */
function reach({ lossesFromUnixMs, failedRunsFromUnixMs, longHoldsFromUnixMs }) {
  if (!lossesFromUnixMs) return "";
  // A database lists its failed runs elsewhere.
  const starts = [lossesFromUnixMs, failedRunsFromUnixMs ?? lossesFromUnixMs, longHoldsFromUnixMs];
  const [losses, runs, holds] = starts.map((ms) => time(Number(ms)));
  if (losses === runs && losses === holds) return `The record reaches back to ${losses}`;
  const failedRuns = failedRunsFromUnixMs ? ` ${runs} for failed runs,` : "";
  return `The record reaches back to ${losses} for losses,${failedRuns} and ${holds} for long holds`;
}

/** @param {Inspection} inspection @param {EndedGrant} grant @param {number} place @returns {Parameters<typeof table>[2][number]} */
function row(inspection, grant, place) {
  const { tone, text, by, freedBy } = ending(inspection, grant);
  const { event, agoMs, heldMs, grantedUnixMs } = grant;
  const end = event.unixMs ? Number(event.unixMs) : serverTime() - Number(agoMs ?? 0);
  return [
    `${place}`,
    event.grant && h("code", {}, event.tokenNumber),
    owner(event),
    stack(time(end), `${duration(agoMs)} ago`),
    event.grant && stack(duration(heldMs), `from ${time(Number(grantedUnixMs ?? end - Number(heldMs ?? 0)))}`),
    stack(badge(tone, text), details(grant, by, freedBy)),
    keyCell(event.onceFor),
  ];
}

/** @param {EndedGrant} grant @param {string} by @param {string} freedBy */
function details({ event, revokeCause, stoppingMs, silentMs, reason, exitCode, signal }, by, freedBy) {
  const freed = freedBy ? `Freed by ${freedBy}` : "Freed without its holder";
  const stopped = ["released", "ended"].includes(event.cause) ? "Released" : freed;
  return [
    by && `By ${by}`,
    revokeCause && `${stopped} ${duration(stoppingMs)} later`,
    silentMs && `No renewal for ${duration(silentMs)}`,
    printable(reason),
    (exitCode || signal) && `Exit code ${exitCode ?? 0}${signal ? ` after ${printable(signal)}` : ""}`,
  ].filter(Boolean).join(". ");
}
