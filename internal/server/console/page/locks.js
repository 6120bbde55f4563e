/** @import {Lock, Query, View} from "./types.js" */
import { call } from "./api.js";
import { h } from "./dom.js";
import { count, duration } from "./format.js";
import { jobBadges, jobTable, neverRan } from "./jobs.js";
import { lastRunBadge } from "./runs.js";
import { card, identityLink, lockLink, lockState, owner, pages, reopening, stack, table } from "./widgets.js";

const unlistedJobs = "Jobs without runs";

/**
 * Finds the jobs that the list of locks omits, because they are only declared or have never started.
 * @param {string} prefix @param {Lock[]} locks its first page @param {boolean} more @param {AbortSignal} signal
 */
async function jobsWithoutLock(prefix, locks, more, signal) {
  const { jobs = [] } = await call("ScheduleService/ListJobs", { prefix }, signal);
  const listed = new Set(locks.map((lock) => lock.name));
  // Any other job may be on a later page.
  return jobs.filter((job) => !listed.has(job.lock) && (!more || neverRan(job)));
}

/** Loads one page of the list of locks. @param {Query} query @returns {Promise<View>} */
export async function loadLocks({ params, allowStale, signal, who }) {
  const prefix = params.get("prefix") ?? "";
  const pageToken = params.get("page") ?? "";
  const { locks = [], nextPageToken, read } = await call("LockService/ListLocks", { prefix, pageToken, pageSize: 50, allowStale }, signal);
  // A job can be unhealthy although its last run succeeded.
  const report = locks.some((lock) => lock.runCount) ? await call("DiagnosticsService/Diagnose", { allowStale }, signal) : undefined;
  const jobs = prefix && !pageToken && !allowStale ? await jobsWithoutLock(prefix, locks, Boolean(nextPageToken), signal) : [];
  const exact = locks[0]?.name === prefix || jobs[0]?.lock === prefix;
  return {
    title: "Locks",
    poll: { prefix, afterRevision: read.revision },
    render: (live) => [
      h("h1", {}, "Locks"),
      (locks.length > 0 || jobs.length === 0) &&
      card(prefix ? `Starting with “${prefix}”` : who.enforced && !who.engine ? "Locks that you may read" : "All locks in use", pages({ view: "locks", prefix }, pageToken, nextPageToken),
        table("Locks", ["Lock", "State", "Holder", "Identity", "Held for", "Waiters"], locks.map((lock) => {
          const { name, holders: [first] = [], holderCount = 0 } = lock;
          const holder = holderCount > 1 ? `${count(holderCount)} holders` : first && owner(first);
          const problems = jobBadges(report?.jobs?.find((job) => job.lock === name));
          const [run] = lock.runs ?? [];
          const showsRun = problems.length === 0 || (run?.outcome === "failed" && !run.dismissed);
          const badges = h("div", { class: "badges" }, lockState(lock), showsRun && lastRunBadge(lock), ...problems);
          const state = stack(badges, lock.closedCause && `Opens ${reopening(lock, live)}`);
          const identities = [...new Set(lock.holders?.map((held) => held.identity))].filter(Boolean);
          const identity = identities.length > 1 ? "Several" : identityLink(identities[0]);
          return [name, lockLink(name), state, holder, identity, first && duration(first.heldMs), count(lock.waiters)];
        }), "No locks. A lock is listed while it is held, waited for, closed, or has a value or remembered runs.")),
      jobs.length > 0 && card(`${unlistedJobs}, starting with “${prefix}”`, "", jobTable(unlistedJobs, jobs)),
      prefix && !pageToken && !exact && h("p", {}, "Looking for a lock that is free now? See the history of ", lockLink(prefix), "."),
    ],
  };
}
