// Each case has a process of its own, so that it can block its event loop or its server.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { runScript } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";

const server = await Server.start();
after(() => server.stop());

function check(source, { address } = server) {
  const prelude = `
    import assert from "node:assert/strict";
    import { block, halt } from "./test/support/processes.mjs";
    const client = new Client({ servers: "${address}", ttlMs: 120_000 });`;
  return runScript(`${prelude} ${source}; console.log("done");`).then((output) => assert.equal(output, "done\n"));
}

describe("waits that run out", { concurrency: true }, () => {
  test("a blocked loop never skips a job", () =>
    check(`
      await client.acquire("anchor", { shared: true });
      for (const sent of [false, true]) {
        for (const limit of [() => ({ waitMs: 500 }), () => ({ signal: AbortSignal.timeout(500) })]) {
          const [lock, oncePerMs] = ["job/" + Math.random(), 3_600_000];
          const outcome = client.withLock(lock, { oncePerMs, ...limit() }, () => true).catch((error) => error);
          if (sent) await new Promise(setImmediate);
          block(700);
          const result = await outcome;
          assert.ok(result === true || /TimeoutError|UnavailableError/.test(result.name), String(result));
          while (result !== true && !(await client.tryAcquire(lock, { oncePerMs }))) block(50);
        }
      }`));

  for (const signal of ["SIGSTOP", "SIGKILL"]) {
    test(`after ${signal} to the server, a wait is unavailable and not busy, and the process exits`, async (t) => {
      const doomed = await Server.start();
      t.after(() => doomed.stop());
      const source = `
        await client.acquire("held");
        const queued = assert.rejects(client.acquire("held", { waitMs: 8000 }), { code: "unavailable" });
        const start = Date.now();
        while ((await client.inspect("held")).waiters === 0);
        halt(${doomed.child.pid}, "${signal}");
        const inTime = Date.now() - start < 7000;
        await assert.rejects(client.withLock("job", { oncePerMs: 1000, waitMs: 500 }, assert.fail), { code: "unavailable" });
        await assert.rejects(client.acquire("held", { waitMs: 500 }), { code: "unavailable" });
        await queued.catch((error) => assert.ok(!inTime, error))`;
      await check(source, doomed);
    });
  }
});

describe("independence of the application", { concurrency: true }, () => {
  test("unchanged credential files are not parsed again", () =>
    check(`
      const { X509Certificate } = await import("node:crypto");
      const { setTimeout: sleep } = await import("node:timers/promises");
      const { createCertificate } = await import("./test/support/certificates.mjs");
      const secure = new Client({ servers: "${server.address}", tls: { caFile: (await createCertificate("ca")).certFile } });
      X509Certificate.prototype.toString = () => assert.fail("a certificate was parsed again");
      process.on("warning", assert.fail);
      await sleep(1100);
      await assert.rejects(secure.inspect("a"), { message: /does not use TLS/ })`));

  // The hooks that give each promise an ID would slow down the whole process.
  test("a high rate of callbacks is tracked without promise hooks", () =>
    check(`
      const { executionAsyncId } = await import("node:async_hooks");
      const { TestService } = await import("holdfast-client/testing");
      const fast = new TestService().client({ ttlMs: 120_000 });
      const idOfPromise = () => Promise.resolve().then(executionAsyncId);
      await Promise.all(Array.from({ length: 1000 }, (_, i) => fast.withLock("hooks/" + i, () => {})));
      await fast.withLock("hooks", async () => {
        assert.equal(await idOfPromise(), await idOfPromise());
        await fast.close({ graceMs: Infinity });
      })`));

  test("the timers of node:test can be mocked", () =>
    check(`
      const { mock } = await import("node:test");
      mock.timers.enable();
      await client.withLock("mocked", async (grant) => {
        mock.timers.tick(86_400_000);
        await assert.rejects(client.acquire("mocked", { waitMs: 20 }), { code: /busy|unavailable/ });
        grant.check();
      });
      await client.close()`));
});
