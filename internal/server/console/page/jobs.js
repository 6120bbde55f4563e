/** @import {Diagnosis, Inspection, Job, Query, Run, View} from "./types.js" */
import { call } from "./api.js";
import { serverTime } from "./clock.js";
import { h } from "./dom.js";
import { count, duration, printable, time } from "./format.js";
import { keyCell, outcomeCell } from "./runs.js";
import { badge, card, href, owner, portion, shortList, stack, table } from "./widgets.js";

const jobsInSummary = 5;
const jobsInTab = 500;
const engineNote = "With many locks, this list leaves out healthy jobs that are not declared; holdfast job list shows all. "
  + "ShedLock's jobs are under Locks.";
const countedRuns = "Only runs with --schedule or --once-for count.";
/** @type {Record<string, string>} */
const failureRules = { "per-key": "each failed key must succeed", "until-success": "a success clears failures" };

/** @param {Job} job */
function unhealthy({ overdue, missed, failedKeyCount }) {
  return Boolean(overdue || missed || failedKeyCount);
}

/** Reports whether a job has no run at all. @param {Job} job */
export function neverRan({ lastRun, succeeded, running, retired }) {
  return !(lastRun || succeeded || running || retired);
}

/** Names a job's problems, and says if it is retired or has never run. @param {Job} [job] */
export function jobBadges(job) {
  if (!job) return [];
  const { overdue, missed, schedule, failedKeyCount, retired } = job;
  return [
    overdue && badge("bad", schedule ? "Overdue" : "Overdue (estimate)"),
    missed && badge("bad", "Missed a run"),
    Boolean(failedKeyCount) && badge("bad", `${count(failedKeyCount)} failed ${failedKeyCount === 1 ? "key" : "keys"}`),
    retired && badge("plain", "Retired"),
    neverRan(job) && badge("plain", "Never run"),
  ].filter(Boolean);
}

/** @param {string} when */
function relative(when) {
  const ms = Date.parse(when) - serverTime();
  return ms > 0 ? `in ${duration(ms)}` : `${duration(-ms)} ago`;
}

/** @param {string} [when] @param {string} [age] */
function timeCell(when, age) {
  return when ? stack(age ?? relative(when), time(when)) : "None";
}

/** Leaves the exact time to the tooltip. @param {string} [when] @param {string} [age] */
function briefTimeCell(when, age) {
  return when ? h("span", { title: time(when) }, age ?? relative(when)) : "None";
}

/** Prefers the server's own figure, which is exact and so agrees with the age of the last run. @param {Job} job */
function lastSuccessCell({ succeeded, lastSuccess }, showTime = timeCell) {
  const when = succeeded ?? lastSuccess?.ended;
  if (!when || when !== lastSuccess?.ended) return showTime(when);
  return showTime(when, `${duration(lastSuccess.endedAgoMs)} ago`);
}

/** @param {Job} job */
function dueCell({ nextDue, deadline }, showTime = timeCell) {
  if (nextDue) return showTime(nextDue);
  return deadline ? stack(relative(deadline), "Estimate") : "Unknown";
}

/** @param {Job} job */
function scheduleCell({ schedule }) {
  if (!schedule) return "Not declared";
  const { cron, timeZone, everyMs, graceMs, automaticGrace, failures = "" } = schedule;
  const when = cron ? h("div", { class: "list" }, ...cron.split(";").map((line) => h("code", {}, printable(line.trim())))) : `Every ${duration(everyMs)}`;
  const grace = automaticGrace ? "automatic grace" : graceMs && `grace ${duration(graceMs)}`;
  return stack(when, [timeZone, grace, failureRules[failures]].filter(Boolean).join(", "));
}

/** @param {Run} [run] */
function lastRunCell(run) {
  if (!run) return "None";
  // A schedule's key is a time, which must not be read as the time of the end.
  const key = h("div", {}, "Key ", ...shortNames([run.key]));
  const age = h("div", {}, `Ended ${duration(run.endedAgoMs)} ago`);
  return stack(outcomeCell(run), h("div", {}, age, key));
}

/** Keeps both ends of a long name or key, so that it cannot fill the screen. @param {string} text */
function shorten(text) {
  const letters = [...printable(text)];
  return (letters.length > 64 ? [...letters.slice(0, 36), "…", ...letters.slice(-20)] : letters).join("");
}

/** Shortens the names of a list, except those that would then look the same. @param {string[]} texts */
function shortNames(texts) {
  const short = texts.map(shorten);
  return texts.map((text, i) => {
    const unique = short.indexOf(short[i]) === short.lastIndexOf(short[i]);
    return h("span", { class: "name", title: printable(text) }, unique ? short[i] : printable(text));
  });
}

/** @param {Job} job */
function stateCell(job) {
  const { lock, overdue, running, missed, failedKeys = [], failedKeyCount = 0 } = job;
  const badges = [...jobBadges(job), ...(running ? [badge("info", "Running")] : [])];
  return h("div", { class: "list" },
    h("div", { class: "badges" }, ...(badges.length > 0 ? badges : [badge("good", "OK")])),
    overdue && neverRan(job) && h("strong", { class: "warn" }, countedRuns),
    missed && h("small", {}, `No run for ${time(missed)}`),
    shortList(shortNames(failedKeys.map((run) => run.key)), failedKeyCount, href({ lock })));
}

/** Lists jobs. @param {string} title @param {Job[]} jobs @param {string} [empty] */
export function jobTable(title, jobs, empty) {
  const names = shortNames(jobs.map((job) => job.lock));
  return h("div", { class: "jobs" }, table(title, ["Job", "State", "Last run", "Schedule", "Next due", "Last success"], jobs.map((job, i) => [
    job.lock,
    h("a", { href: href({ lock: job.lock }) }, names[i]),
    stateCell(job),
    job.running && !job.lastRun ? "In progress" : lastRunCell(job.lastRun),
    scheduleCell(job),
    dueCell(job, briefTimeCell),
    lastSuccessCell(job, briefTimeCell),
  ]), empty));
}

/**
 * Shows the first few jobs that need attention.
 * @param {Diagnosis} report @param {string} [qualifier] follows the number of jobs, if that is not of all
 */
export function jobsSummary(report, qualifier = "") {
  const { jobCount = 0, unhealthyJobCount = 0, jobs = [] } = report;
  const title = "Failed and overdue jobs";
  const shown = jobs.filter(unhealthy).slice(0, jobsInSummary);
  const rest = shown.length < unhealthyJobCount ? `, with the worst ${shown.length} here` : "";
  const note = `${count(unhealthyJobCount)} of ${count(jobCount)}${qualifier}${rest}`;
  return jobCount > 0 && card(title, h("a", { href: href({ view: "jobs" }) }, `${note} · All jobs`), jobTable(title, shown, "No job needs attention."));
}

/** Loads the jobs, the worst first. @param {Query} query @returns {Promise<View>} */
export async function loadJobs({ allowStale, signal, who }) {
  const report = await call("DiagnosticsService/Diagnose", { allowStale }, signal);
  const { jobCount = 0, unhealthyJobCount = 0, jobs: worst = [] } = report;
  // The report leaves out healthy jobs without a schedule. Listing those needs a quorum and a recent leader.
  const listsRest = !allowStale && worst.length < Math.min(jobCount, jobsInTab);
  const page = listsRest ? await call("ScheduleService/ListJobs", {}, signal).catch(() => undefined) : undefined;
  const known = new Set(worst.map((job) => job.lock));
  const jobs = [...worst, ...(page?.jobs ?? []).filter((job) => !known.has(job.lock))].slice(0, jobsInTab);
  const total = jobs.length < jobCount ? `${portion(jobs, jobCount)}; holdfast job list shows all` : `${count(jobCount)} ${who.engine ? "listed" : "in total"}`;
  return {
    title: "Jobs",
    render: () => [
      h("h1", {}, "Jobs"),
      jobs.some((job) => job.overdue) && h("p", { class: "notice info" }, `A job can be overdue although its lock is in use. ${countedRuns}`),
      card("Worst first", `Needing attention: ${count(unhealthyJobCount)} · ${total}`,
        jobTable("Jobs", jobs, "No jobs. A lock becomes a job when it is declared, or runs with --schedule or --once-for.")),
      who.engine && h("p", {}, engineNote),
    ],
  };
}

/** Shows the schedule and the failed keys of one job. @param {Inspection} inspection */
export function jobCards(inspection) {
  const { job } = inspection;
  if (!job || job.retired) return [];
  const { failedKeys = [] } = job;
  return [
    job.overdue && neverRan(job) && h("p", { class: "notice warn" }, `This job has no run, even if its lock was granted. ${countedRuns}`),
    job.missed && h("p", { class: "notice bad" }, `The occurrence of ${time(job.missed)} got no run.`),
    card("Schedule", "",
      table("Schedule", ["Schedule", "Next due", "Deadline", "Last success"], [[job.lock, scheduleCell(job), dueCell(job), timeCell(job.deadline), lastSuccessCell(job)]]),
      job.overdue && !neverRan(job) && h("p", { class: "notice info" }, countedRuns),
      !job.schedule && h("p", { class: "notice info" }, "An undeclared job can stop without an alert. To declare it:",
        h("code", {}, "holdfast job set NAME --schedule CRON --time-zone ZONE"))),
    failedKeys.length > 0 && card("Failed keys", portion(failedKeys, job.failedKeyCount),
      table("Failed keys", ["Key", "Outcome", "Client", "Ended"], failedKeys.map((run) => [
        run.key, keyCell(run.key), outcomeCell(run, inspection), (run.label ?? run.sessionId) && owner(run), timeCell(run.ended, `${duration(run.endedAgoMs)} ago`),
      ]))),
  ];
}
