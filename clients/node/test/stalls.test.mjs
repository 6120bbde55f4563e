// Each case has a process of its own, so that they can block their event loops at the same time.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { serverTest, startBackend } from "./support/backend.mjs";
import { inFullTier, runScript } from "./support/processes.mjs";
import { Server, binary } from "./support/server.mjs";

const server = await startBackend();
after(() => server.stop());

/** Long enough that a busy machine does not miss a renewal. */
const ttlMs = 10_000;

function check(source) {
  const prelude = `
    import assert from "node:assert/strict";
    import { execFileSync } from "node:child_process";
    import { once } from "node:events";
    import { block, blockUntil } from "./test/support/processes.mjs";
    const flags = ${JSON.stringify(server.flags)};
    const cli = (...args) => execFileSync(${JSON.stringify(binary)}, [...args, ...flags], { stdio: "pipe", encoding: "utf8" });
    const revoke = ({ lock, token }) => cli("lock", "revoke", lock, "--token", token.split("@")[0]);
    const options = ${JSON.stringify({ ...server.options, ttlMs })};`;
  return runScript(`${prelude} ${source}; console.log("done");`).then((output) => assert.equal(output, "done\n"));
}

function testBlockedLoop() {
  test("a blocked loop keeps its lock", () =>
    check(`
      await new Client(options).withLock("blocked", (grant) => {
        block(options.ttlMs * 1.25);
        grant.check();
        assert.match(cli("lock", "get", "blocked"), new RegExp("pid " + process.pid));
      })`));

  test("a blocked loop sees a revocation at its next check, although a saved signal does not", () =>
    check(`
      const work = (grant) => {
        const { signal } = grant;
        revoke(grant);
        block(options.ttlMs * 0.9);
        assert.equal(signal.aborted, false);
        assert.throws(() => grant.check(), { reason: "revoked" });
        assert.equal(signal.aborted, true);
      };
      await assert.rejects(new Client(options).withLock("revoked", work), (error) => error.reason === "revoked" && !error.cause)`));

  test("withLock reports a loss that the callback never looked for", () =>
    check(`
      const work = (grant) => {
        revoke(grant);
        block(options.ttlMs * 0.9);
      };
      await assert.rejects(new Client(options).withLock("unchecked", work), { reason: "revoked" })`));

  test("a hung loop loses its lock after maxStallMs, even if it keeps checking", () =>
    check(`
      const client = new Client({ ...options, ttlMs: 6000, maxStallMs: 500 });
      const grant = await client.acquire("hung");
      blockUntil("the loss", () => grant.remainingMs() === 0);
      assert.throws(() => grant.check(), { reason: "stalled" });
      execFileSync(${JSON.stringify(binary)}, ["run", "hung", ...flags, "--", "true"]);
      await client.withLock("hung", (next) => assert.notEqual(next.token, grant.token))`));

  test("a loop that is blocked while connecting does not take the service for unavailable", () =>
    check(`
      await new Client(options).withLock("warm-up", () => {});
      const pending = new Client({ ...options, ttlMs: 120_000 }).withLock("connecting", () => {});
      await new Promise(setImmediate);
      block(6000);
      await pending`));
}

describe("renewal", { concurrency: true }, () => {
  testBlockedLoop();

  // Renewal used to stop after a minute, so a long execSync gave two holders.
  if (inFullTier) {
    test("by default, a loop that is blocked for over a minute keeps its lock", () =>
      check(`
        await new Client(options).withLock("long", (grant) => {
          block(65_000 + options.ttlMs);
          grant.check();
          assert.match(cli("lock", "get", "long"), new RegExp("pid " + process.pid));
        })`));
  }

  test("a worker that dies is replaced", () =>
    check(`
      const started = once(process, "worker");
      await new Client(options).withLock("restart", async (grant) => {
        const [worker] = await started;
        await worker.terminate();
        assert.equal(await grant.waitLost(options.ttlMs * 1.25), false);
      })`));

  test("the deadline applies while no worker survives", () =>
    check(`
      const started = once(process, "worker");
      const grant = await new Client({ ...options, ttlMs: 6000 }).acquire("no worker");
      process.on("worker", (worker) => worker.terminate());
      await (await started)[0].terminate();
      assert.equal(await grant.waitLost(), true)`));

  test("a suspend counts, although the monotonic clock does not advance", () =>
    check(`
      const grant = await new Client(options).acquire("suspend");
      const os = (await import("node:os")).default;
      const [uptime, now] = [os.uptime, Date.now];
      os.uptime = () => uptime() + 60;
      Date.now = () => now() + 60_000;
      assert.throws(() => grant.check(), { code: "lock-lost" })`));
});

describe("exit", { concurrency: true }, () => {
  const options = (label) => JSON.stringify({ ...server.options, ttlMs: 3_600_000, label });

  test("a finished script exits by itself and ends its session, even with a lock held", async () => {
    await runScript(`await new Client(${options("finished")}).acquire("finished");`);
    await server.untilFree("finished");
  });

  test("a wait keeps the process alive", async (t) => {
    const grant = await server.client(t).acquire("awaited");
    const output = runScript(`new Client(${options("waiting")}).withLock("awaited", () => console.log("granted"));`);
    await server.untilWaiters("awaited", 1);
    await grant.release();
    assert.equal(await output, "granted\n");
  });

  serverTest("a frozen server does not keep the process alive", async (t) => {
    const frozen = await Server.start();
    t.after(() => frozen.stop());
    const output = await runScript(`
      await new Client({ servers: "${frozen.address}", ttlMs: 3_600_000 }).acquire("frozen");
      process.kill(${frozen.child.pid}, "SIGSTOP");
      process.on("exit", (code) => console.log(code));`);
    assert.equal(output, "0\n");
  });

  test("the application's workers have clients of their own, and no signal handler is installed", async () => {
    const source = `new (require("holdfast-client").Client)(${options("thread")}).withLock("thread", () => console.log("granted"))`;
    const output = await runScript(`
      import { Worker } from "node:worker_threads";
      await new Client(${options("main")}).acquire("main");
      console.log(process.listenerCount("SIGINT") + process.listenerCount("SIGTERM"));
      new Worker(${JSON.stringify(source)}, { eval: true, execArgv: [] });`);
    assert.equal(output, "0\ngranted\n");
    await server.untilFree("main", "thread");
  });
});
