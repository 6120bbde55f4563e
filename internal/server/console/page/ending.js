// How a grant ended. The cluster's events and the member's record each know a part of
// that, so every table asks here and gets the same answer.

/** @import {EndedGrant, Inspection, Run} from "./types.js" */
import { printable } from "./format.js";

/** @typedef {[tone: string, text: string]} Outcome */

/** @type {Record<string, Outcome>} */
const causes = {
  released: ["good", "Released"],
  ended: ["good", "Session closed"],
  cancelled: ["plain", "Cancelled"],
  expired: ["bad", "Lease expired"],
  operator: ["warn", "Revoked"],
  "max-hold": ["warn", "Max hold reached"],
  epoch: ["warn", "Ended by a restore"],
  restored: ["warn", "Ended by a restore"], // a run's name for epoch
};

/** Says why a holder was told to stop. @param {string} [cause] @returns {Outcome} */
export function revocation(cause) {
  return cause === "max-hold" ? causes[cause] : causes.operator;
}

/**
 * Returns the outcome of a grant, the operator who revoked it, and the one who then freed it at once.
 * @param {Inspection} inspection @param {EndedGrant} grant
 */
export function ending({ ended = [], past }, grant) {
  const id = grant.event.grant;
  const accounts = id ? [...(past.ended ?? []), ...ended].filter(({ event }) => event.grant === id) : [grant];
  const [tone, text] = outcome(accounts);
  // Events that no longer include the revocation name only the last operator.
  const { event: { by }, freedBy } = accounts.find(({ revoked }) => revoked) ?? accounts[0];
  return { tone, text, by: printable(by), freedBy: printable(freedBy) };
}

/**
 * Says why a run was lost, if it was. A run's own cause names no operator.
 * @param {Run} run @param {Inspection} [inspection]
 */
export function loss({ cause, grant }, inspection) {
  if (!cause) return "";
  const accounts = [...(inspection?.past.ended ?? []), ...(inspection?.ended ?? [])];
  const account = accounts.find(({ event }) => event.grant === grant);
  if (!inspection || !account) return causes[cause]?.[1] ?? cause;
  const { text, by, freedBy } = ending(inspection, account);
  return [text, by && `By ${by}`, freedBy && `Freed by ${freedBy}`].filter(Boolean).join(". ");
}

/** @param {EndedGrant[]} accounts of one grant, the fullest first @returns {Outcome} */
function outcome(accounts) {
  const [{ event: { cause, onceFor }, revoked, revokeCause }] = accounts;
  if (revoked) return revocation(revokeCause ?? cause);
  const lost = cause === "expired" || cause === "operator";
  if (!lost && accounts.some(({ notStarted }) => notStarted)) return ["bad", "Not started"];
  const usual = causes[cause] ?? ["plain", cause];
  if (usual[0] !== "good") return usual;
  // Only a release reports how a run has ended.
  if (onceFor && cause !== "released") return ["bad", usual[1]];
  return accounts.some(({ event, exitCode }) => event.failed || exitCode) ? ["bad", "Failed"] : usual;
}
