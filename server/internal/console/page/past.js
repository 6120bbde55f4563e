/** @import {EndedGrant, Inspection, Past} from "./types.js" */
import { h } from "./dom.js";
import { duration, printable, time } from "./format.js";
import { keyCell } from "./runs.js";
import { ending } from "./timeline.js";
import { badge, card, owner, stack, table } from "./widgets.js";

const title = "Losses and long holds";

/** Lists the losses, failed runs and long holds that the answering member remembers. @param {Inspection} inspection */
export function pastCard({ past }) {
  const { ended = [] } = past;
  const keyColumn = ended.some(({ event }) => event.onceFor) ? ["Key"] : [];
  return card(title, reach(past),
    past.omissions && h("p", { class: "notice warn" }, "A session ended with over 1,000 locks, and the record omits the rest."),
    table(title, ["Token", "Holder", "Ended", "Held for", "Outcome", ...keyColumn], ended.map(row), "No loss, failed run or long hold of this lock is recorded."));
}

/** Says how far back the record reaches. @param {Past} past */
function reach({ lossesFromUnixMs, failedRunsFromUnixMs, longHoldsFromUnixMs }) {
  const [losses, runs, holds] = [lossesFromUnixMs, failedRunsFromUnixMs, longHoldsFromUnixMs].map((ms) => time(Number(ms)));
  if (losses === runs && losses === holds) return `The record reaches back to ${losses}`;
  return `The record reaches back to ${losses} for losses, ${runs} for failed runs, and ${holds} for long holds`;
}

/** @param {EndedGrant} grant @param {number} place @returns {Parameters<typeof table>[2][number]} */
function row(grant, place) {
  const { event, agoMs, heldMs } = grant;
  const end = event.unixMs ? Number(event.unixMs) : Date.now() - Number(agoMs ?? 0);
  return [
    `${place}`,
    event.grant && h("code", {}, event.tokenNumber),
    owner(event),
    stack(time(end), `${duration(agoMs)} ago`),
    event.grant && stack(duration(heldMs), `from ${time(end - Number(heldMs ?? 0))}`),
    stack(badge(...outcome(grant)), details(grant)),
    keyCell(event.onceFor),
  ];
}

/** @param {EndedGrant} grant @returns {[tone: string, text: string]} */
function outcome({ event, revokeCause, notStarted }) {
  if (revokeCause === "operator") return ["warn", "Revoked"];
  if (revokeCause) return ending({ ...event, cause: revokeCause });
  if (notStarted && !["expired", "operator"].includes(event.cause)) return ["bad", "Not started"];
  return ending(event);
}

/** @param {EndedGrant} grant */
function details({ event, revokeCause, stoppingMs, silentMs, reason, exitCode, signal }) {
  const stopped = ["released", "ended"].includes(event.cause) ? "Released" : "Freed without its holder";
  return [
    event.by && `By ${printable(event.by)}`,
    revokeCause && `${stopped} ${duration(stoppingMs)} later`,
    silentMs && `No renewal for ${duration(silentMs)}`,
    printable(reason),
    (exitCode || signal) && `Exit code ${exitCode ?? 0}${signal ? ` after ${printable(signal)}` : ""}`,
  ].filter(Boolean).join(". ");
}
