// Holds the client's rules for schedules to the command's, with the table that Go generates.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { InvalidError, Schedule } from "holdfast-client";
import { importSource, sharedCases } from "./support/shared-cases.mjs";

const { Calendar, Occurrence, isOverdue } = await importSource("../test/support/schedule-rules.mjs");
const cases = (section) => sharedCases("schedules", section).map(Object.values);

for (const section of ["usual", "unusual"]) {
  test(`occurrences are the command's: ${section}`, () => {
    const wrong = cases(section).filter(([cron, zone, now, ...expected]) => {
      try {
        const due = new Occurrence(new Calendar(cron, zone), now);
        return String([due.at, due.next, (due.rememberMs() ?? 0) / 1000, due.ttlMs() / 1000]) !== String(expected);
      } catch (error) {
        return section === "usual" || error.name !== "InvalidError";
      }
    });
    assert.deepEqual(wrong, []);
  });
}

test("wrong schedules are refused", () => {
  for (const [cron, zone] of [...cases("refused"), [undefined, "UTC"], ["@daily"]]) {
    assert.throws(() => new Schedule(cron, zone), InvalidError, `${cron} in ${zone}`);
  }
});

// 0-sun was every day here, and Sunday for the command.
test("a range from Sunday to sun is refused, and other ranges with Sunday are not", () => {
  for (const weekday of ["0-sun", "sun-sun", "SUN-Sun", "00-sun", "0-sun/2", "3,0-sun", "sun-sun,3"]) {
    assert.throws(() => new Schedule(`0 0 * * ${weekday}`, "UTC"), /from Sunday to Sunday/, weekday);
  }
  const monday = Date.parse("2024-01-01T12:00:00Z") / 1000;
  const nextDays = { "0-0": 7, "sun-0": 7, "7-sun": 7, "sat-sun": 6, "mon-sun": 2, "0-7": 2, "sun-7": 2 };
  for (const [weekday, day] of Object.entries(nextDays)) {
    assert.equal(new Date(1000 * new Calendar(`0 0 * * ${weekday}`, "UTC").next(monday)).getUTCDate(), day, weekday);
  }
});

test("each hour of a year has the command's key", () => {
  for (const [timeZone, first, last, count, digest] of cases("hourly")) {
    const calendar = new Calendar("0 * * * *", timeZone);
    const minute = new Intl.DateTimeFormat("en-US", { timeZone, minute: "numeric" });
    const keys = [];
    for (let now = first; now <= last; now += 1800) {
      if (Number(minute.format(now * 1000)) === 0) keys.push(`${new Occurrence(calendar, now).key}\n`);
    }
    assert.equal(new Set(keys).size, count);
    assert.equal(createHash("sha256").update(keys.join("")).digest("hex"), digest);
  }
});

test("twins are the command's", () => {
  for (const [cron, zone, now, key, schedule, isTwin] of cases("twins")) {
    assert.equal(new Occurrence(new Calendar(cron, zone), now).findTwin([{ key, schedule }]) !== undefined, isTwin, `${cron}, ${key}, ${schedule}`);
  }
});

test("remedies are the command's", () => {
  for (const [own, cron, timeZone, earlier, action] of cases("declarations")) {
    const due = new Occurrence(new Calendar(own, "UTC"), Date.now() / 1000);
    const runs = [{ schedule: String(due.calendar), outcome: "running" }, ...earlier.map((schedule) => ({ schedule, outcome: "failed" }))];
    const declared = { cron, timeZone, automaticGrace: true };
    assert.equal(due.remedy(declared, runs), action, `${cron} in ${timeZone} after ${earlier}`);
    assert.equal(due.remedy({ ...declared, provisional: true }, runs), due.isDeclaredAs(declared) ? "keep" : "replace");
    for (const operators of [{ automaticGrace: false }, { failures: "per-key" }]) assert.notEqual(due.remedy({ ...declared, ...operators }, runs), "replace");
  }
});

test("a running job is overdue after two occurrences and an hour", (t) => {
  for (const [now, expected] of [["1970-01-03T01:00:00Z", false], ["1970-01-03T01:00:01Z", true]]) {
    t.mock.method(Date, "now", () => Date.parse(now));
    assert.equal(isOverdue({ cron: "@daily", timeZone: "UTC" }, 5000), expected);
  }
});

// Each container has a host name of its own. Only zones may differ among hosts.
test("a run with other expressions displaces a call on any host", () => {
  const due = new Occurrence(new Calendar("0 0 * * *", "UTC"), Date.parse("2024-01-01T00:00:00Z") / 1000);
  const run = { key: due.key, host: "here", schedule: new Calendar("0 * * * *", "UTC").toString() };
  assert.equal(due.findDisplacer([run], "here"), run);
  assert.equal(due.findDisplacer([run], "there"), run);
  run.schedule = "TZ=Asia/Dubai @daily";
  assert.equal(due.findDisplacer([run], "here"), run);
  assert.equal(due.findDisplacer([run], "there"), undefined);
  assert.equal(due.findDisplacer([{ ...run, host: "" }], ""), undefined);
});
