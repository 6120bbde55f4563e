/** @import {Capacity, Cluster, Deadlock, Diagnosis, Identity, Query, View} from "./types.js" */
import { call } from "./api.js";
import { sleep } from "./clock.js";
import { h } from "./dom.js";
import { count, duration, size } from "./format.js";
import { jobsSummary } from "./jobs.js";
import { memberCard, unreachable, warnings } from "./members.js";
import { card, href, identityLink, lockLink, owner, portion, table, waitCell } from "./widgets.js";

const silentLeaderMs = 1000;
const surveyMs = 1000;

/** Loads the cluster's health and queues. @param {Query} query @returns {Promise<View>} */
export async function loadOverview({ allowStale, signal, who }) {
  if (who.engine) return loadEngineOverview(signal);
  const { members: reports } = await call("InventoryService/SurveyMembers", {}, signal);
  // Without a leader, a confirmed read waits for an election, and the page would go on showing a healthy cluster.
  const mayWait = allowStale || reports.some((node) => node.nodeId === reports[0].leaderId);
  const patience = mayWait ? signal : AbortSignal.any([signal, AbortSignal.timeout(silentLeaderMs)]);
  const report = await call("DiagnosticsService/Diagnose", { allowStale }, patience);
  const { cluster, deadlocks = [] } = report;
  const nodes = [cluster, ...reports.filter((node) => node.nodeId !== cluster.nodeId)];
  const degraded = nodes.some((node) => !node.ready) || cluster.members?.some((m) => unreachable(cluster, m));
  const scarce = (report.capacities ?? []).filter((capacity) => percent(capacity) >= 80);
  const health = degraded ? "Degraded" : scarce.length > 0 ? "Near a limit" : "Healthy";
  /** @param {boolean} live @param {boolean} answering */
  const members = (live, answering) => memberCard(cluster, reports, live ? "live" : answering ? "local" : "old");
  return {
    title: "Overview",
    poll: { afterRevision: report.read.revision },
    watch: Number(cluster.members?.length) > 1 ? (watching) => membersChanged(reports, watching) : undefined,
    render: (live, answering) => [
      h("h1", {}, "Overview"),
      h("dl", { class: "stats" },
        !answering ? stat("Cluster", "No contact", "This member does not answer", "bad")
          : !live ? unconfirmedStat(cluster, reports)
            : stat("Cluster", health, `Term ${count(cluster.term)}`, health === "Healthy" ? "good" : "warn"),
        ...counts(report, who)),
      report.totals && !report.totals.wholeCluster && h("small", { "data-key": "scope" }, "These counts cover your own sessions, and the locks that you may read."),
      ...nodes.flatMap(warnings).sort().map((text) => h("p", { class: "notice warn" }, text)),
      (degraded || !live) && members(live, answering),
      ...scarce.map(capacityNotice),
      ...fullQuotas(who),
      report.incomplete && h("p", { class: "notice warn" }, "There are too many queues or holders to examine them all. The counts are lower bounds."),
      deadlocks.length > 0 && card("Possible deadlocks", portion(deadlocks, report.deadlockCount),
        h("p", { class: "notice bad" }, "These sessions wait for each other. Holdfast will not break the cycle: stop one of the clients, or revoke its grant."),
        ...deadlocks.map(cycle)),
      overdueCard(report),
      jobsSummary(report),
      who.readsLocks && queuesCard(report),
      live && !degraded && members(live, answering),
    ],
  };
}

/**
 * Loads the overview of the PostgreSQL engine, which has no members.
 * @param {AbortSignal} signal @returns {Promise<View>}
 */
async function loadEngineOverview(signal) {
  const report = await call("DiagnosticsService/Diagnose", {}, signal);
  return {
    title: "Overview",
    render: (live) => [
      h("h1", {}, "Overview"),
      h("dl", { class: "stats" },
        live ? stat("Database", "Answering", "PostgreSQL", "good") : stat("Database", "No contact", "PostgreSQL", "bad"),
        stat("Held locks", count(report.totals.locks)),
        ...queueStats(report)),
      report.incomplete && h("p", { class: "notice warn" }, "The search for undeclared jobs has not ended yet."),
      overdueCard(report),
      jobsSummary(report, " listed"),
      queuesCard(report),
      h("p", {}, "Deadlocks are not detected on PostgreSQL. They show as queues that do not move."),
    ],
  };
}

/** @param {Diagnosis} report */
function queuesCard({ queues = [], queueCount }) {
  const columns = ["Lock", "Waiters", "Oldest waiter", "Identity", "Waiting for"];
  return card("Queues", portion(queues, queueCount), table("Queues", columns, queues.map(({ lock, waiters, oldest }) => (
    [lock, lockLink(lock), count(waiters), owner(oldest), identityLink(oldest.identity), waitCell(oldest)]
  )), "No client is waiting for a lock."));
}

/** Lists the ShedLock jobs that have outlasted their limits. @param {Diagnosis} report */
function overdueCard({ overdueHolds = [], overdueHoldCount }) {
  const title = "Held past lockAtMostFor";
  return overdueHolds.length > 0 && card(title, portion(overdueHolds, overdueHoldCount),
    table(title, ["Lock", "Holder", "Identity", "Held for"], overdueHolds.map(({ lock, holder }) => (
      [holder.grant, lockLink(lock), owner(holder), identityLink(holder.identity), duration(holder.heldMs)]))));
}

/** Waits until the members report something else. The death of one is no event. @param {Cluster[]} reports @param {AbortSignal} signal */
async function membersChanged(reports, signal) {
  const shown = summary(reports);
  for (;;) {
    await sleep(surveyMs);
    // The next read shows whether a failure matters.
    const survey = await call("InventoryService/SurveyMembers", {}, signal).catch(() => undefined);
    if (!survey || summary(survey.members) !== shown) return;
  }
}

/** Returns the part of the reports that decides the cluster's health, as text to compare. @param {Cluster[]} reports */
function summary(reports) {
  return reports.map(({ nodeId, leaderId, ready, members = [] }) => [nodeId, leaderId, ready, ...members.map((m) => m.reached)].join()).sort().join(" ");
}

/** Says why no quorum has confirmed a read. @param {Cluster} cluster @param {Cluster[]} reports */
function unconfirmedStat({ members = [] }, reports) {
  const voters = members.filter((m) => !m.learner);
  const answering = voters.filter((m) => reports.some((node) => node.nodeId === m.id));
  const detail = `${reports.length} of ${members.length} members answer`;
  if (2 * answering.length > voters.length) return stat("Cluster", "Awaiting a leader", detail, "warn");
  return stat("Cluster", "No quorum", detail, "bad");
}

/** @param {Diagnosis} report @param {Identity} who */
function counts(report, who) {
  const { totals } = report;
  return [
    stat("Sessions", count(totals.sessions), who.readsKeys ? `etcd leases: ${count(totals.leases)}` : ""),
    ...(who.readsLocks ? [
      stat("Known locks", count(totals.locks), who.readsKeys ? "Held or free, except etcd" : "Held or free"),
      ...queueStats(report),
    ] : []),
  ];
}

/** @param {Diagnosis} report */
function queueStats({ waiters, longestQueue, queues: [oldest] = [] }) {
  return [
    stat("Waiters", count(waiters), `Longest queue: ${count(longestQueue)}`),
    stat("Oldest waiter", oldest ? duration(oldest.oldest.waitedMs) : "None", oldest?.lock),
  ];
}

/** @param {Capacity} capacity */
function percent({ used, limit }) {
  return Math.floor(100 * Number(used ?? 0) / Number(limit));
}

/** @param {Capacity} capacity */
function capacityNotice(capacity) {
  const { name, used, limit } = capacity;
  const amount = name.endsWith("bytes") ? size : count;
  const advice = name === "state-bytes" ? " When it is full, no job can start. Use holdfast job clear, delete values or raise --max-state-bytes." : "";
  return h("p", { class: "notice warn", "data-key": name }, `The limit ${name} is ${percent(capacity)}% used: ${amount(used)} of ${amount(limit)}.${advice}`);
}

/** @param {Identity} who */
function fullQuotas({ quotas = [] }) {
  return quotas.filter(({ used, limit }) => used && BigInt(used) >= BigInt(limit)).map(({ name }) => (
    h("p", { class: "notice warn" }, `Your ${name} quota is used up.`, h("a", { href: href({ view: "identities" }) }, "See your usage"))));
}

/** @param {string} name @param {string} figure @param {string} [detail] */
function stat(name, figure, detail, tone = "") {
  return h("div", { class: "card" }, h("dt", {}, name), h("dd", {}, h("strong", { class: tone }, figure), h("small", {}, detail)));
}

/** @param {Deadlock} deadlock @param {number} i */
function cycle({ steps, length }, i) {
  const rows = table(`Cycle ${i + 1}`, ["Client", "Identity", "Holds", "Wants", "Waiting for"],
    steps.map((s) => [s.holds, owner(s.waiter), identityLink(s.waiter.identity), lockLink(s.holds), lockLink(s.waitsFor), duration(s.waiter.waitedMs)]));
  return h("div", { "data-key": steps[0].holds }, rows, steps.length < length && h("p", { class: "empty" }, portion(steps, length)));
}
