import { test, vi } from "vitest";
import { holdAndRelease, useDouble } from "./scenario.cjs";

vi.useFakeTimers(); // before the package is loaded, as in a setup file
const advance = () => vi.advanceTimersByTimeAsync(86_400_000);

test("a real lock", async () => holdAndRelease(await import("../../dist/index.mjs"), "vitest", advance), 120_000);
test("the test double", async () => useDouble(await import("../../dist/testing.mjs"), advance), 120_000);
