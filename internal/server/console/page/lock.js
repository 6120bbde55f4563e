/** @import {Cluster, Holder, Inspection, Lock, Query, View} from "./types.js" */
import { freeNow, reopen, revoke } from "./actions.js";
import { call, root } from "./api.js";
import { serverTime } from "./clock.js";
import { h } from "./dom.js";
import { revocation } from "./ending.js";
import { count, duration, ownerName, printable, time, value } from "./format.js";
import { jobBadges, jobCards } from "./jobs.js";
import { pastCard } from "./past.js";
import { refusalCard } from "./refusals.js";
import { keyCell, lastRunBadge, runsCard } from "./runs.js";
import { timeline } from "./timeline.js";
import { badge, button, card, identityLink, lockState, longText, owner, portion, reopening, sessionLink, stack, table, waitCell } from "./widgets.js";

/** Loads one lock. @param {Query} query @returns {Promise<View>} */
export async function loadLock({ params, allowStale, signal, who }) {
  const name = params.get("lock") ?? "";
  const [inspection, { allowed = false }, cluster] = await Promise.all([
    call("DiagnosticsService/InspectLock", { lock: name, allowStale }, signal),
    call("AccessService/Can", { right: "operate", lock: name }, signal),
    who.engine ? undefined : call("LockService/ClusterStatus", {}, signal),
  ]);
  const { lock, job, refusals = [] } = inspection;
  const { queue = [] } = lock;
  const keyColumn = queue.some((w) => w.onceFor) ? ["Key"] : [];
  const badges = jobBadges(job);
  const leads = cluster?.nodeId === cluster?.leaderId;
  return {
    title: name,
    poll: { lock: name, afterRevision: inspection.read.revision },
    render: (live) => [
      h("div", { class: "title" }, h("h1", { class: "name" }, name), lockState(lock), ...(badges.length > 0 ? badges : [lastRunBadge(lock)])),
      live && allowed && cluster && !leads && leaderNotice(cluster),
      lock.closedCause && closedNotice(inspection, live, live && allowed && leads),
      ...jobCards(inspection),
      lock.holders?.some((holder) => holder.overdue) && overdueNotice(),
      holders(lock, live, live && allowed && leads),
      lock.value !== undefined && card("Value", "", longText("Value", value(lock.value))),
      lastHoldCard(lock),
      runsCard(inspection, !who.engine),
      cluster && timeline(inspection, live),
      card("Waiters", portion(queue, lock.waiters), table("Waiters", ["Place", "Client", "Identity", "Session", "Mode", "Waiting for", ...keyColumn],
        queue.map((w) => [`${w.sessionId ?? w.place}`, count(w.place), owner(w), identityLink(w.identity), sessionLink(w.sessionId),
          w.shared ? "Shared" : "Exclusive", waitCell(w), keyCell(w.onceFor)]),
        "No client is waiting.")),
      pastCard(inspection),
      cluster && refusalCard(refusals, "No gate has reported a refused token for this lock."),
    ],
  };
}

/** Followers do not forward operator calls. @param {Cluster} cluster */
function leaderNotice(cluster) {
  const leader = cluster.members?.find((m) => m.id === cluster.leaderId);
  const name = leader?.name ?? "the leader";
  const proxied = root !== "/" && leader?.name && memberRoute(cluster, leader.name);
  return h("p", { class: "notice info" }, "This member is a follower. Only the leader can revoke and reopen.",
    proxied && h("a", { href: proxied }, `Open this lock on ${name} through the proxy`),
    leader?.clientAddress && h("a", { href: `${location.protocol}//${leader.clientAddress}/console${location.hash}` }, `Open this lock on ${name}${proxied ? " directly" : ""}`));
}

/** Returns this view's address at PREFIX/NAME/, where the manual has a proxy serve each member. @param {Cluster} cluster @param {string} name */
function memberRoute(cluster, name) {
  const onMemberRoute = cluster.members?.some((m) => m.id === cluster.nodeId && root.endsWith(`/${encodeURIComponent(m.name ?? "")}/`));
  return `${onMemberRoute ? ".." : "."}/${encodeURIComponent(name)}/console${location.hash}`;
}

/** @param {Inspection} inspection @param {boolean} live @param {boolean} operate */
function closedNotice(inspection, live, operate) {
  const { closedCause, closedBy } = inspection.lock;
  const period = closedCause === "once-per";
  const cause = period ? `${closedBy ? ownerName(closedBy) : "a client"} started a once-per period` : "a lock-delay is running, and cannot be shortened";
  return h("p", { class: "notice warn", "data-key": "closed" }, `Closed: ${cause}. It opens ${reopening(inspection.lock, live)}.`,
    period && operate && button("Reopen…", () => reopen(inspection), { class: "danger" }));
}

/** @param {Lock} lock @param {boolean} live @param {boolean} operate */
function holders(lock, live, operate) {
  const { holders: list = [] } = lock;
  const columns = ["Client", "Identity", "Session", "Token", "Held for", "Lease left", ...(operate ? ["Action"] : [])];
  return card("Holders", portion(list, lock.holderCount), table("Holders", columns, list.map((holder) => [
    holder.grant,
    owner(holder),
    identityLink(holder.identity),
    sessionLink(holder.sessionId),
    h("code", {}, holder.tokenNumber),
    stack(duration(holder.heldMs), since(holder, live)),
    leaseCell(holder, live),
    button(holder.revoked ? "Free now…" : "Revoke…", () => (holder.revoked ? freeNow : revoke)(lock.name, holder), { class: "danger" }),
  ]), "No client holds this lock."));
}

function overdueNotice() {
  return h("p", { class: "notice bad", "data-key": "overdue" },
    "This job has outlasted its lockAtMostFor, and no other node can run it. If it hangs, revoke it and then free it.");
}

/** Says when and where a scheduler's job last ran. @param {Lock} lock */
function lastHoldCard({ lastHold }) {
  if (!lastHold) return undefined;
  const [began, ended] = [Number(lastHold.grantedUnixMs), Number(lastHold.endedUnixMs)];
  const end = stack(`${duration(Math.max(serverTime() - ended, 0))} ago`, time(ended));
  return card("Last run", "", table("Last run", ["Client", "Started", "Ended", "Took"],
    [["last", owner(lastHold), time(began), end, duration(ended - began)]]));
}

/** Until a leader has logged the time of day, a grant has only an age. @param {Holder} holder @param {boolean} live */
function since({ grantedUnixMs, heldMs }, live) {
  if (grantedUnixMs) return `since ${time(Number(grantedUnixMs))}`;
  return live && `since about ${time(serverTime() - Number(heldMs ?? 0))}`;
}

/** @param {Holder} holder @param {boolean} live */
function leaseCell(holder, live) {
  const { ttlLeftMs, lastHeardMs, revoked, revokeCause, revokeBy } = holder;
  const left = live ? duration(ttlLeftMs) : "Unknown";
  const silent = live && hasStoppedRenewing(holder);
  if (!revoked && !silent) return left;
  const badges = [silent && badge("warn", "Not renewing"), " ", revoked && badge(...revocation(revokeCause))];
  const details = [silent && `Last renewal ${duration(lastHeardMs)} ago`, revokeBy && `By ${printable(revokeBy)}`];
  return stack(h("span", {}, left, " ", ...badges), details.filter(Boolean).join(". "));
}

/** A client renews its lease before half of it has passed. @param {Holder} holder */
function hasStoppedRenewing({ lastHeardMs, ttlLeftMs, kind, overdue }) {
  const needsNoRenewal = kind === "minimum" || (kind === "job" && !overdue); // its lease covers its whole term
  return !needsNoRenewal && Number(lastHeardMs ?? 0) > Number(ttlLeftMs ?? 0);
}
