// A thread that answers its own slowness with more handshakes loses the leases of all its sessions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { block } from "./support/processes.mjs";

const contents = ["renewal/turns", "rpc/stagger", "cancellation"].map((name) => `export * from "./${name}.ts";`).join("");
const stdin = { contents, resolveDir: fileURLToPath(new URL("../src", import.meta.url)) };
const [{ text }] = buildSync({ stdin, bundle: true, platform: "node", format: "esm", write: false }).outputFiles;
const { Cancellation, Turns, firstToAnswer } = await import(`data:text/javascript,${encodeURIComponent(text)}`);

test("renewals start one at a time, and a more urgent one overtakes", async () => {
  const turns = new Turns();
  const started = [];
  const renew = (deadline) => turns.wait(deadline).then(() => started.push(deadline));
  await Promise.all([renew(40), renew(10).then(() => renew(20)), renew(30)]);
  assert.deepEqual(started, [10, 20, 30, 40]);
});

test("time in which the thread was busy does not count against a server", async () => {
  const tried = [];
  const attempt = (server) => {
    tried.push(server);
    return sleep(20, server);
  };
  const search = firstToAnswer(["first", "second"], new Cancellation(), attempt, 10);
  block(400);
  assert.equal(await search, "first");
  assert.deepEqual(tried, ["first"]);
});
