// The views of the etcd API. Keys and values can be any bytes, and stay base64 until
// they are shown.

/** @import {KeyLock, Lease, LeasedKey, Query, View} from "./types.js" */
import { base64Param, call, idParam } from "./api.js";
import { h } from "./dom.js";
import { base64, bytesText, count, duration, leaseID, printable, printableLines } from "./format.js";
import { leaseLeft } from "./sessions.js";
import { badge, card, href, identityLink, leaseLink, longText, pages, portion, shortList, stack, table } from "./widgets.js";

/** Loads a page of etcd locks, or the one whose name is given. @param {Query} query @returns {Promise<View>} */
export async function loadKeyLocks({ params, allowStale, signal }) {
  const name = base64Param(params, "name");
  const [prefix, pageToken] = ["prefix", "page"].map((param) => params.get(param) ?? "");
  const { locks = [], nextPageToken } = await call("InventoryService/ListKeyLocks",
    { prefix: name || base64(prefix), pageToken, pageSize: name ? 1000 : 50, allowStale }, signal);
  if (name) return oneLock(name, locks.find((lock) => lock.name === name));
  return {
    title: "etcd locks",
    render: (live) => [
      heading("etcd"),
      card(prefix ? `Starting with “${prefix}”` : "Locks, elections and other leased keys", pages({ view: "etcd", prefix }, pageToken, nextPageToken),
        table("etcd locks", ["Name", "Holder's lease", "Identity", "Lease left", "Waiting", "Value"], locks.map((lock) => {
          const [holder, ...waiters] = lock.keys;
          return [
            lock.name, stack(lockLink(lock.name), lock.queue ? "Lock or election" : "Leased key"),
            keyOwner(holder), identityLink(holder.session?.identity), holder.session && leaseLeft(holder.session, live),
            shortList(waiters.map(keyOwner), lock.keyCount - 1, href({ view: "etcd", name: lock.name })), value(holder, 20),
          ];
        }), "No key that you may read has a lease.")),
    ],
  };
}

/** @param {string} name @param {KeyLock | undefined} lock @returns {View} */
function oneLock(name, lock) {
  const keys = lock?.keys ?? [];
  return {
    title: bytesText(name),
    render: (live) => [
      h("div", { class: "title" }, h("h1", { class: "name" }, bytesText(name)), lock ? badge("info", "Held") : badge("plain", "Free")),
      card(lock?.queue ? "Holder and waiters" : "Holder", portion(keys, lock?.keyCount),
        table("Holder and waiters", ["State", "Lease", "Identity", "Value", "Lease left"], keys.map((key) => [
          key.key, state(key), keyOwner(key), identityLink(key.session?.identity), value(key), key.session && leaseLeft(key.session, live),
        ]), "No client holds this lock.")),
    ],
  };
}

/** Loads a page of etcd leases, or one lease. @param {Query} query @returns {Promise<View>} */
export async function loadLeases({ params, allowStale, signal }) {
  const lease = idParam(params, "lease");
  const pageToken = params.get("page") ?? "";
  const { leases = [], nextPageToken } = await call("InventoryService/ListLeases", { lease: lease || "0", pageToken, pageSize: 50, allowStale }, signal);
  const title = lease ? `Lease ${leaseID(lease)}` : "etcd leases";
  return {
    title,
    render: (live) => [
      lease ? h("h1", {}, title) : heading("leases"),
      card(lease ? "Client" : "Leases that you may see", pages({ view: "leases" }, pageToken, nextPageToken),
        table("Leases", ["Lease", "Identity", "Host", "Lease left", "Age", ...(lease ? [] : ["Keys"])], leases.map(({ session, keys = [], keyCount = 0 }) => [
          session.id, leaseLink(session.lease ?? "0"), identityLink(session.identity), printable(session.host), leaseLeft(session, live), duration(session.ageMs),
          shortList(keys.map((key) => h("div", { class: "inline" }, state(key), lockLink(key.queue ?? key.key))), keyCount, href({ view: "leases", lease: session.lease ?? "" })),
        ]), lease ? "This lease has ended, or you may not see it." : "No lease that you may see is open.")),
      lease && leases[0] && keysOf(leases[0]),
    ],
  };
}

/** @param {Lease} lease */
function keysOf({ keys = [], keyCount }) {
  return card("Keys", portion(keys, keyCount), table("Keys", ["Key", "State", "Value"],
    keys.map((key) => [key.key, lockLink(key.queue ?? key.key, key.key), state(key), value(key)]), "This lease has no key that you may read."));
}

/** @param {string} current */
function heading(current) {
  const link = (/** @type {string} */ view, /** @type {string} */ text) => h("a", { href: href({ view }), "aria-current": view === current ? "page" : "false" }, text);
  return h("div", { class: "title" }, h("h1", {}, "etcd"), h("nav", { class: "tabs", "aria-label": "etcd views" }, link("etcd", "Locks"), link("leases", "Leases")));
}

/** @param {string} name */
function lockLink(name, text = name) {
  return h("a", { class: "name", href: href({ view: "etcd", name }) }, bytesText(text));
}

/** @param {LeasedKey} key */
function state({ place }) {
  return place ? badge("plain", `Waits, place ${count(place)}`) : badge("info", "Holds");
}

/** @param {LeasedKey} key */
function keyOwner({ key, session }) {
  return session ? stack(leaseLink(session.lease ?? "0"), printable(session.host)) : stack("No lease", bytesText(key));
}

/** @param {LeasedKey} key */
function value({ value = "", valueSize = 0 }, maxBytes = Infinity) {
  const shown = atob(value).slice(0, maxBytes);
  const cut = shown.length < valueSize;
  const text = bytesText(btoa(shown), cut, printableLines) + (cut ? "…" : "");
  const long = text.length > 200 || text.split("\n").length > 5;
  return value && stack(long ? longText("Value", text) : h("code", {}, text), cut && `${count(valueSize)} bytes`);
}
