/* global jest, test */
jest.useFakeTimers(); // before the package is loaded, as with fakeTimers.enableGlobally

const { holdAndRelease, useDouble } = require("./scenario.cjs");
const advance = () => jest.advanceTimersByTimeAsync(86_400_000);

test("a real lock", () => holdAndRelease(require("../../dist/index.js"), "jest", advance), 120_000);
test("the test double", () => useDouble(require("../../dist/testing.js"), advance), 120_000);
