// The decisions of a waiting call, without a clock. waiting.test.mjs has them carried out.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InvalidError, RefusedError, UnavailableError } from "holdfast-client";
import { importSource, sharedCases } from "./support/shared-cases.mjs";

const [{ nextStep }, { obstacleOf }] = await Promise.all([importSource("gates/retry.ts"), importSource("gates/obstacle.ts")]);

const usual = { isHttp: false, waitLeftMs: Infinity, lastedMs: 0, attemptMs: 0, failures: 1, isContended: false, isElection: false };
const http = { obstacle: "unreachable", isHttp: true };
const httpDrain = { obstacle: "undrained", isHttp: true };
const database = { obstacle: "unreachable" };
const drain = { obstacle: "undrained" };
const pool = { obstacle: "full-pool" };
const [keep, giveBack] = [true, false];

/** Each has a setback, and then whether the lock is kept, the longest pause and the time left. Without those, the call fails. */
const steps = {
  "an HTTP gate gets a minute": [{ ...http, lastedMs: 10_000 }, giveBack, 200, 50_000],
  "an HTTP gate after its minute": [{ ...http, lastedMs: 60_000 }],
  "a longer wait extends the minute": [{ ...http, lastedMs: 60_000, waitLeftMs: 9000 }, giveBack, 200, 9000],
  "a shorter wait ends the minute": [{ ...http, waitLeftMs: 0 }],
  "an HTTP gate drains for a minute": [{ ...httpDrain, lastedMs: 10_000, waitLeftMs: -5000 }, keep, 200, 50_000],
  "an HTTP gate drains for a longer wait": [{ ...httpDrain, lastedMs: 70_000, waitLeftMs: 9000 }, keep, 200, 9000],
  "an HTTP gate has drained for a minute": [{ ...httpDrain, lastedMs: 60_000 }],
  "another gate drains for the wait": [{ ...drain, lastedMs: 14_000, waitLeftMs: 9000 }, keep, 200, 9000],
  "another gate drains without a wait": [drain],
  "a database gets the wait": [{ ...database, waitLeftMs: 9000 }, giveBack, 200, 9000],
  "a database without a wait": [database],
  "a pool gets 30 s": [{ ...pool, lastedMs: 3000, attemptMs: 3000, isContended: true }, giveBack, 2000, 27_000],
  "a pool after 30 s": [{ ...pool, lastedMs: 30_000 }],
  "a pool gets a longer wait": [{ ...pool, lastedMs: 30_000, waitLeftMs: 9000 }, giveBack, 200, 9000],
  "a pool after a shorter wait": [{ ...pool, lastedMs: 3000, waitLeftMs: 0 }],
  "the pause doubles": [{ ...http, failures: 3 }, giveBack, 800, 60_000],
  "the pause stops growing": [{ ...http, failures: 5000 }, giveBack, 2000, 60_000],
  "the pause ends with the wait": [{ ...http, waitLeftMs: 50 }, giveBack, 50, 50],
  "a slow attempt": [{ ...http, attemptMs: 10_000 }, giveBack, 10_000, 60_000],
  "a slow attempt before waiters": [{ ...http, attemptMs: 10_000, isContended: true, waitLeftMs: 600_000 }, giveBack, 100_000, 600_000],
  "a slow attempt leaves time to queue": [{ ...http, attemptMs: 10_000, isContended: true, waitLeftMs: 20_000 }, giveBack, 10_000, 20_000],
  "a candidate's slow attempt": [{ ...http, attemptMs: 10_000, isContended: true, isElection: true }, giveBack, 200, 60_000],
};

test("the step after a failed attempt", () => {
  for (const [name, [setback, ...want]] of Object.entries(steps)) {
    const step = nextStep({ ...usual, ...setback }, 1);
    assert.deepEqual(step ? [step.keepsLock, Math.round(step.pauseMs), step.leftMs] : [], want, name);
  }
  assert.equal(nextStep({ ...usual, ...http }, 0).pauseMs, 100);
});

test("the pauses that all clients share", () => {
  const obstacles = { unreachable: http, undrained: httpDrain, "database-down": database, "pool-full": pool };
  for (const { name, wait, obstacle, took, contended, election, earlier, action, least, most } of sharedCases("retry-pauses")) {
    const times = { waitLeftMs: ((wait ?? Infinity) - took) * 1000, lastedMs: took * 1000, attemptMs: took * 1000 };
    const setback = { ...usual, ...obstacles[obstacle], ...times, failures: earlier + 1, isContended: contended, isElection: election };
    for (const [jitter, pause] of [[0, least], [1, most]]) {
      const step = nextStep(setback, jitter);
      const want = action === "fail" ? undefined : [action === "keep", pause * 1000];
      assert.deepEqual(step && [step.keepsLock, step.pauseMs], want, name);
    }
  }
});

// A wait used to end at a standby, and at a MySQL that was read-only or at a user's limit.
test("the errors of databases that all clients share", () => {
  const check = ({ verdict }, cause) => {
    for (const error of [cause, new UnavailableError("not armed", { cause }), new InvalidError("not armed", { cause })]) {
      assert.equal(obstacleOf(error), verdict === "permanent" ? undefined : "unreachable", JSON.stringify(cause));
    }
  };
  for (const each of sharedCases("gate-errors", "postgresql")) {
    check(each, { code: each.sqlstate, message: each.message });
    check(each, { code: "P2010", meta: { driverAdapterError: { name: "DriverAdapterError", cause: { originalCode: each.sqlstate, originalMessage: each.message } } } });
  }
  for (const each of sharedCases("gate-errors", "mysql").filter(({ from }) => from !== "driver")) {
    check(each, { code: each.name, errno: each.number, sqlState: each.sqlstate, message: each.message });
    check(each, { code: "P2010", meta: { code: String(each.number), message: each.message } });
  }
});

test("only a temporary failure is an obstacle", () => {
  const cases = [
    ["unreachable", { code: "ENOENT", syscall: "connect" }],
    ["unreachable", { code: "57P03" }],
    ["unreachable", { code: "08P01", message: "server login has been failing, cached error: connect failed (server_login_retry)" }],
    ["unreachable", { original: { code: "ER_CON_COUNT_ERROR" } }],
    ["unreachable", { errorCode: "P1001" }],
    [undefined, { code: "ENOENT", syscall: "open" }],
    [undefined, { code: "28P01" }],
    [undefined, { code: "08P01", message: "SASL authentication failed" }],
    [undefined, { code: "ER_ACCESS_DENIED_ERROR", fatal: true }],
    [undefined, { code: "CONNECTION_ENDED" }],
    [undefined, { message: "timeout exceeded when trying to connect" }],
    [undefined, "not an error"],
    [undefined, undefined],
  ];
  for (const [want, cause] of cases) {
    for (const error of [cause, new UnavailableError("not armed", { cause })]) assert.equal(obstacleOf(error), want, JSON.stringify(cause));
  }
  assert.equal(obstacleOf(new RefusedError("undrained", "an older write is running")), "undrained");
  assert.equal(obstacleOf(new RefusedError("stale", "a newer holder exists")), undefined);
});
