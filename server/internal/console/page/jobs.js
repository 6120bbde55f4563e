/** @import {Diagnosis, Job, Run} from "./types.js" */
import { h } from "./dom.js";
import { count, duration, printable, time } from "./format.js";
import { keyCell, outcomeCell } from "./runs.js";
import { badge, card, href, lockLink, owner, portion, shortList, stack, table } from "./widgets.js";

/** @param {Job} job */
function unhealthy({ overdue, failedKeyCount }) {
  return Boolean(overdue || failedKeyCount);
}

/** Names a job's problems, and says if it is retired. @param {Job} [job] */
export function jobBadges({ overdue, schedule, failedKeyCount, retired } = { lock: "" }) {
  return [
    overdue && badge("bad", schedule ? "Overdue" : "Overdue (estimate)"),
    Boolean(failedKeyCount) && badge("bad", `${count(failedKeyCount)} failed ${failedKeyCount === 1 ? "key" : "keys"}`),
    retired && badge("plain", "Retired"),
  ].filter(Boolean);
}

/** @param {string} when */
function relative(when) {
  const ms = Date.parse(when) - Date.now();
  return ms > 0 ? `in ${duration(ms)}` : `${duration(-ms)} ago`;
}

/** @param {string} [when] */
function timeCell(when) {
  return when ? stack(relative(when), time(when)) : "None";
}

/** @param {Job} job */
function dueCell({ nextDue, deadline }) {
  if (nextDue) return timeCell(nextDue);
  return deadline ? stack(relative(deadline), "Estimate") : "Unknown";
}

/** @param {Job} job */
function scheduleCell({ schedule }) {
  if (!schedule) return "Not declared";
  const { cron, timeZone, everyMs, graceMs } = schedule;
  return stack(cron ? h("code", {}, printable(cron)) : `Every ${duration(everyMs)}`, [timeZone, graceMs && `grace ${duration(graceMs)}`].filter(Boolean).join(", "));
}

/** @param {Run} [run] */
function lastRunCell(run) {
  return run ? stack(outcomeCell(run), `${printable(run.key)}, ${duration(run.endedAgoMs)} ago`) : "None";
}

/** Lists the jobs that need attention, and the other declared ones. @param {Diagnosis} report */
export function jobsCards({ jobCount = 0, unhealthyJobCount = 0, unhealthyJobs = [], jobs }) {
  const title = "Failed and overdue jobs";
  const problems = jobs?.filter(unhealthy) ?? unhealthyJobs; // from a leader of an older release
  const others = jobs?.filter((job) => !unhealthy(job)) ?? [];
  const note = problems.length < unhealthyJobCount ? portion(problems, unhealthyJobCount) : `${count(unhealthyJobCount)} of ${count(jobCount)}`;
  return [
    jobCount > 0 && card(title, note, table(title, ["Job", "Problem", "Failed keys", "Last run", "Next due", "Last success"], problems.map((job) => [
      job.lock,
      lockLink(job.lock),
      h("div", { class: "list" }, ...jobBadges(job)),
      shortList((job.failedKeys ?? []).map((run) => keyCell(run.key)), job.failedKeyCount ?? 0, href({ lock: job.lock })),
      lastRunCell(job.lastRun),
      dueCell(job),
      timeCell(job.succeeded ?? job.lastSuccess?.ended),
    ]), "No job has a failed key or is overdue.")),
    others.length > 0 && card("Jobs on schedule", jobs?.length === 100 && "holdfast job list shows all",
      table("Jobs on schedule", ["Job", "Schedule", "Next due", "Last success"],
        others.map((job) => [job.lock, lockLink(job.lock), scheduleCell(job), dueCell(job), timeCell(job.succeeded)]))),
  ];
}

/** Shows the schedule and the failed keys of one job. @param {Job} [job] */
export function jobCards(job) {
  if (!job || job.retired) return [];
  const { failedKeys = [] } = job;
  return [
    card("Schedule", "",
      table("Schedule", ["Schedule", "Next due", "Deadline", "Last success"], [[job.lock, scheduleCell(job), dueCell(job), timeCell(job.deadline), timeCell(job.succeeded)]]),
      !job.schedule && h("p", { class: "notice info" }, "An undeclared job can stop without an alert. To declare it:",
        h("code", {}, "holdfast job set NAME --schedule CRON"))),
    failedKeys.length > 0 && card("Failed keys", portion(failedKeys, job.failedKeyCount),
      table("Failed keys", ["Key", "Outcome", "Client", "Ended"], failedKeys.map((run) => [
        run.key, keyCell(run.key), outcomeCell(run), (run.label ?? run.sessionId) && owner(run), timeCell(run.ended),
      ]))),
  ];
}
