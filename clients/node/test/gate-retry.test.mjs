import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

const entryPoints = [fileURLToPath(new URL("../src/gates/retry.ts", import.meta.url))];
const [{ text }] = buildSync({ entryPoints, format: "esm", write: false }).outputFiles;
const { Retry } = await import(`data:text/javascript,${encodeURIComponent(text)}`);

test("an HTTP gate is given up after a minute or the explicit wait", () => {
  for (const [waitUntil, unreachable, undrained] of [[Infinity, 60_000, 70_000], [5000, 5000, 70_000], [600_000, 600_000, 600_000]]) {
    const retry = new Retry(waitUntil);
    for (const laterMs of [0, 1000]) {
      assert.equal(retry.deadline("unreachable", laterMs), unreachable);
      assert.equal(retry.deadline("undrained", 10_000 + laterMs), undrained);
    }
  }
});
