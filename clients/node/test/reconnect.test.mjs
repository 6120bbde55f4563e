import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { transformSync } from "esbuild";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const { cases } = JSON.parse(read("../../conformance/testdata/reconnect.json"));
const { code } = transformSync(read("../src/rpc/reconnect.ts"), { loader: "ts" });
const { decide } = await import(`data:text/javascript,${encodeURIComponent(code)}`);

test("the decision to open a connection agrees with the shared cases", () => {
  assert.ok(cases.length > 0);
  for (const { name, ttl, debt, kept, refused, attempts, onKept, rivals, reuse, delay } of cases) {
    const state = { ttlMs: ttl, debtMs: debt, kept, refused, attemptsMs: attempts, onKept, rivalsMs: rivals };
    assert.deepEqual(decide(state), { reuse, delayMs: delay }, name);
  }
});
