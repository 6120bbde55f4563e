// Routing and live updates. A view is reloaded as a whole when a long poll reports a
// change, or on a timer, so the cost of an open page does not grow with the event rate.

/** @import {Child, Identity, Query, View} from "./types.js" */
import { signIn } from "./actions.js";
import { call, CallError, damagedLink, savedToken, saveToken } from "./api.js";
import { loadAudit } from "./audit.js";
import { serverTime, sleep } from "./clock.js";
import { dismiss } from "./dialog.js";
import { byId, h, update } from "./dom.js";
import { loadKeyLocks, loadLeases } from "./etcd.js";
import { time } from "./format.js";
import { loadIdentities } from "./identities.js";
import { loadJobs } from "./jobs.js";
import { loadLock } from "./lock.js";
import { loadLocks } from "./locks.js";
import { loadOverview } from "./overview.js";
import { enterPlace, leavePlace } from "./place.js";
import { loadRefusals } from "./refusals.js";
import { loadSessions } from "./sessions.js";
import { badge, button, href } from "./widgets.js";

const minRefreshMs = 1000;
const timedRefreshMs = 2000;
const idleRefreshMs = 5000;
const typingMs = 200;
/** @type {{id: string, title: string, load: (query: Query) => Promise<View>, offered?: (who: Identity) => boolean | undefined}[]} */
const tabs = [
  { id: "overview", title: "Overview", load: loadOverview },
  { id: "locks", title: "Locks", load: loadLocks, offered: (who) => who.readsLocks },
  { id: "jobs", title: "Jobs", load: loadJobs, offered: (who) => who.readsLocks },
  { id: "sessions", title: "Sessions", load: loadSessions, offered: (who) => !who.engine },
  { id: "etcd", title: "etcd", load: loadKeyLocks, offered: (who) => who.readsKeys },
  { id: "identities", title: "Identities", load: loadIdentities, offered: (who) => who.enforced && !who.engine },
  { id: "refusals", title: "Refusals", load: loadRefusals, offered: (who) => !who.engine },
  { id: "audit", title: "Audit", load: loadAudit, offered: (who) => !who.engine && (who.operator || !who.enforced) },
];
const search = /** @type {HTMLInputElement} */ (byId("prefix"));

/** @type {{who?: Identity, view?: View, loadedAt?: number, readAt?: number, problem?: string, silent?: boolean}} loadedAt is the browser's time, and readAt the server's */
let state = {};
let updates = new AbortController();
let typing = 0;

function route() {
  const params = new URLSearchParams(location.hash.slice(1));
  const subview = params.get("lock") ? { id: "locks", load: loadLock } : params.get("view") === "leases" ? { id: "etcd", load: loadLeases } : undefined;
  const tab = tabs.find(({ id }) => id === (subview?.id ?? params.get("view"))) ?? tabs[0];
  return { params, tab, load: subview?.load ?? tab.load };
}

/** Returns the ID of the tab that the search box searches. */
function searched() {
  return route().tab.id === "etcd" || (state.who?.readsKeys && !state.who.readsLocks) ? "etcd" : "locks";
}

/** @param {string} title @param {string} [text] @param {() => Child} [action] @returns {View} */
function message(title, text, action) {
  return { title, message: true, render: () => [h("div", { class: "message" }, h("h1", {}, title), h("p", {}, text), action?.())] };
}

/** Reads with a quorum, or else from this member alone. @param {AbortSignal} signal */
async function read(signal) {
  const { params, tab, load } = route();
  const who = await call("AccessService/WhoAmI", {}, signal);
  if (who.enforced && !who.identity) {
    const need = who.engine ? "This console requires an operator's token."
      : "This cluster requires an access token or a client certificate.";
    const text = savedToken() ? "Your token is no longer accepted." : need;
    return { who, view: message("Sign in to Holdfast", text, () => button("Sign in", () => signIn(navigate), { class: "primary" })) };
  }
  if (who.engine && tab.offered && !tab.offered(who)) {
    return { who, view: { ...message("Not available", "This view needs a Holdfast server."), final: true } };
  }
  try {
    return { who, view: await load({ params, signal, who, allowStale: false }) };
  } catch (error) {
    if (!(error instanceof CallError)) throw error;
    if (error.kind === "denied") return { who, view: message("Access denied", error.message) };
    if (error.kind === "invalid") {
      const text = params.has("page") ? damagedLink : error.message;
      return { who, view: { ...message("Invalid request", text), final: true } };
    }
    if (who.engine) return { readAt: undefined, ...failed(error), who }; // a database has no local copy
    if (error.kind !== "unavailable" && error.kind !== "unreachable") throw error;
    const problem = "no quorum confirms this view. You are seeing this member's local copy, and holders may have changed.";
    return { who, problem, view: await load({ params, signal, who, allowStale: true }) };
  }
}

/** Keeps the last data on screen. @param {Error} error */
function failed(error) {
  return { ...state, silent: true, problem: `${error.message}. ${state.readAt ? `Last updated ${time(state.readAt)}. ` : ""}Retrying.` };
}

function render() {
  const { who, problem, silent, view = message(problem ? "No data" : "Loading…") } = state;
  document.title = `${problem ? "(Stale) " : ""}${view.title} · Holdfast`;
  update(byId("nav"), tabs.filter(({ offered }) => !offered || (who && offered(who))).map((tab) => (
    h("a", { href: href({ view: tab.id }), "data-key": tab.id, "aria-current": tab === route().tab ? "page" : "false" }, tab.title))));
  search.ariaLabel = `Find ${searched() === "etcd" ? "keys" : "locks"} by prefix`;
  search.placeholder = `${search.ariaLabel}  ( / )`;
  update(byId("account"), [
    problem ? badge("warn", "Stale") : !view.message && badge("good", "Live"),
    who?.identity && h("span", {}, who.identity),
    savedToken() ? button("Sign out", signOut) : who && !who.operator && button("Sign in", () => signIn(navigate)),
  ]);
  update(byId("stale"), [problem && h("p", { class: "warn" }, h("strong", {}, "Stale: "), problem)]);
  byId("view").classList.toggle("stale", Boolean(problem));
  const source = !view.message && h("small", {}, `${view.poll && !who?.engine ? `Revision ${view.poll.afterRevision ?? 0}, read` : "Read"} ${time(state.readAt ?? 0)}`);
  update(byId("view"), [...view.render(!problem, !silent), source]);
}

/** Keeps the view current until the next call, or until the tab is hidden. */
async function follow() {
  updates.abort();
  updates = new AbortController();
  const { signal } = updates;
  while (!signal.aborted && !document.hidden) {
    const next = await read(signal).then((result) => ({ loadedAt: Date.now(), readAt: serverTime(), ...result }), failed);
    if (signal.aborted) return;
    state = next;
    render();
    if (state.view) enterPlace();
    if (state.view?.final) return;
    await Promise.all([sleep(minRefreshMs), state.problem || outdated(signal)]);
  }
}

/** Waits for an event, or for what the view itself watches, and then ends the other wait. @param {AbortSignal} parent */
async function outdated(parent) {
  const done = new AbortController();
  const signal = AbortSignal.any([parent, done.signal]);
  const watch = state.view?.watch;
  await Promise.race([changed(signal), ...(watch ? [watch(signal)] : [])]);
  done.abort();
}

/** @param {AbortSignal} signal */
function changed(signal) {
  const { who, view } = state;
  const poll = view?.poll;
  if (view?.message) return sleep(idleRefreshMs);
  // A poll needs a right on locks, and must not take a watch from the identity's clients.
  if (!poll?.afterRevision || !who?.readsLocks || who.quotas?.some(({ name }) => name === "watches")) return sleep(timedRefreshMs);
  // The next read shows whether a failure matters.
  return call("LockService/Poll", { ...poll, waitMs: idleRefreshMs }, signal).catch(() => undefined);
}

function navigate() {
  leavePlace();
  state = { who: state.who, problem: state.problem };
  render();
  follow();
}

function signOut() {
  saveToken("");
  state = {};
  navigate();
}

function find() {
  clearTimeout(typing);
  const view = searched();
  const prefix = search.value.trim();
  const address = href({ view, prefix: view === "locks" ? prefix.normalize() : prefix });
  const { params } = route();
  history[params.get("view") === view && !params.has("name") ? "replaceState" : "pushState"](null, "", address);
  navigate();
}

function open() {
  clearTimeout(typing);
  dismiss();
  search.value = route().params.get("prefix") ?? "";
  navigate();
}

search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(find, typingMs);
});
byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  find();
});
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target instanceof HTMLInputElement) return;
  event.preventDefault();
  search.focus();
  search.select();
});
addEventListener("hashchange", open);
document.addEventListener("visibilitychange", () => {
  if (!document.hidden && Date.now() - (state.loadedAt ?? Infinity) > 2 * idleRefreshMs) {
    state = failed(new Error("updates were paused while this tab was hidden"));
    render();
  }
  follow();
});
open();
