/** @import {Child, Lock, Owner, Waiter} from "./types.js" */
import { serverTime } from "./clock.js";
import { h } from "./dom.js";
import { count, duration, leaseID, printable, time } from "./format.js";

/** Returns the address of a view. @param {Record<string, string>} params */
export function href(params) {
  return `#${new URLSearchParams(Object.entries(params).filter(([, text]) => text))}`;
}

/** Links to a lock. @param {string} name */
export function lockLink(name) {
  return h("a", { class: "name", href: href({ lock: name }) }, name);
}

/** Links to a session. @param {string} [id] */
export function sessionLink(id = "") {
  return id && h("a", { class: "name id", href: href({ view: "sessions", session: id }) }, id);
}

/** Links to an etcd lease. @param {string} id */
export function leaseLink(id) {
  return h("a", { class: "name id", href: href({ view: "leases", lease: id }) }, leaseID(id));
}

/** Links to the sessions of an identity, if there is one. @param {string} [identity] */
export function identityLink(identity) {
  return identity === "(removed)" ? badge("warn", "Removed") : identity && h("a", { href: href({ view: "sessions", identity }) }, identity);
}

/** Links to the first and the next page of a list. @param {Record<string, string>} params @param {string} current @param {string} [next] */
export function pages(params, current, next) {
  const link = (/** @type {string} */ text, page = "") => h("a", { href: href({ ...params, page }), "data-key": text }, text);
  return (current || next) && h("nav", { "aria-label": "Pages" }, current && link("First page"), next && link("Next page", next));
}

/** Lists a few items in a cell, and links to the rest. @param {Child[]} items @param {number} total @param {string} address */
export function shortList(items, total, address) {
  const shown = items.slice(0, 3);
  return total > 0 && h("div", { class: "list" }, ...shown, total > shown.length && h("a", { href: address }, `and ${count(total - shown.length)} more`));
}

/** Builds a status label. @param {string} tone good, warn, bad, info or plain @param {string} text */
export function badge(tone, text) {
  return h("span", { class: `badge ${tone}` }, text);
}

/** Builds a button. @param {string} text @param {() => void} action @param {Record<string, string>} [attributes] */
export function button(text, action, attributes) {
  return Object.assign(h("button", { type: "button", ...attributes }, text), { onclick: action });
}

/** Builds a line with a smaller one below it. @param {Child} main @param {Child} detail */
export function stack(main, detail) {
  return h("div", {}, main, detail && h("small", {}, detail));
}

/** Names a session and its host. @param {Owner} who */
export function owner(who) {
  if (who.label) return stack(printable(who.label), printable(who.host));
  return who.host ? stack(printable(who.host), "No label") : stack("No label", who.sessionId && `session ${who.sessionId}`);
}

/** Builds a titled section. @param {string} title @param {Child} note @param {Child[]} content */
export function card(title, note, ...content) {
  return h("section", { class: "card", "data-key": title }, h("div", { class: "card-head" }, h("h2", {}, title), note && h("span", {}, note)), ...content);
}

/**
 * Builds a table that scrolls, also by keyboard. It omits the columns "Identity" and "Session" if they
 * are empty, as they are without an access policy, and on the PostgreSQL engine.
 * @param {string} label
 * @param {string[]} columns
 * @param {[key: string, ...cells: Child[]][]} rows
 * @param {string} [empty] shown if there are no rows
 */
export function table(label, columns, rows, empty) {
  if (rows.length === 0) return h("p", { class: "empty" }, empty);
  const optional = ["Identity", "Session"];
  const shown = [...columns.entries()].filter(([i, name]) => !optional.includes(name) || rows.some((row) => row[i + 1]));
  const head = h("tr", {}, ...shown.map(([, name]) => h("th", { scope: "col" }, name)));
  const body = rows.map(([key, ...cells]) => h("tr", { "data-key": key }, ...shown.map(([i, name]) => h("td", { "data-label": name }, cells[i]))));
  return h("div", { class: "scroll", role: "region", tabindex: "0", "aria-label": label }, h("table", {}, h("thead", {}, head), h("tbody", {}, ...body)));
}

/** Shows a text of any length in a box that scrolls, also by keyboard. @param {string} label @param {string} text */
export function longText(label, text) {
  return h("pre", { class: "long", role: "group", tabindex: "0", "aria-label": label }, text);
}

/** Says how much of a list is shown. @param {unknown[]} shown @param {number} [total] */
export function portion(shown, total = 0) {
  return shown.length < total ? `First ${count(shown.length)} of ${count(total)}` : total > 1 && `${count(total)} in total`;
}

/** Says when a closed lock opens. A change of leader can make that later. @param {Lock} lock @param {boolean} live */
export function reopening({ opensInMs }, live) {
  return `in ${duration(opensInMs)}${live ? `, at about ${time(serverTime() + Number(opensInMs ?? 0))}` : ""}`;
}

/** Summarizes a lock's state. @param {Lock} lock */
export function lockState({ holders = [], holderCount, limit = 1, closedCause }) {
  if (holders.length === 0) return closedCause ? badge("warn", "Closed") : badge("plain", "Free");
  if (holders.some((holder) => holder.revoked)) return badge("warn", "Revoking");
  if (holders.some((holder) => holder.overdue)) return badge("bad", "Held past its limit");
  if (holders[0].kind === "minimum") return badge("plain", "Minimum hold");
  if (limit > 1) return badge("info", `${holderCount} of ${limit} held`);
  return badge("info", holders[0].shared ? "Shared" : "Held");
}

/** @type {Record<string, string>} */
const lasting = { candidate: "Candidate", standby: "Standby", minimum: "lockAtLeastFor" };

/** Shows how long a client has waited, and says if that is intended. @param {Waiter} waiter */
export function waitCell({ waitedMs, kind = "" }) {
  return stack(duration(waitedMs), lasting[kind]);
}
