import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { serverTest, startBackend } from "./support/backend.mjs";
import { runScript, until } from "./support/processes.mjs";
import { warning } from "./support/warnings.mjs";

const server = await startBackend();
after(() => server.stop());

describe("nothing is silent", { concurrency: true }, () => {
  test("the loss of a grant that nobody watches is logged", async (t) => {
    const logged = warning(/"unwatched" is no longer held: an operator/);
    const grant = await server.client(t, { ttlMs: 15_000 }).acquire("unwatched");
    await server.revoke("unwatched", { now: true });
    await Promise.all([logged, until("the loss", () => grant.remainingMs() === 0)]);
  });

  test("a release finds a loss that no keepalive has reported", async (t) => {
    const work = () => server.revoke("between", { now: true });
    await assert.rejects(server.client(t, { ttlMs: 3_600_000 }).withLock("between", work), { code: "lock-lost", reason: "revoked" });
  });

  test("a dropped grant is logged, and stays held", async (t) => {
    let logged = false;
    void warning(/"dropped" was dropped without a release/).then(() => (logged = true));
    await server.client(t).acquire("dropped");
    setFlagsFromString("--expose-gc");
    await until("the warning", () => runInNewContext("gc")() ?? logged);
    assert.equal((await server.lock("dropped")).holders.length, 1);
  });

  test("onLost runs in the context in which it was called", async (t) => {
    const storage = new AsyncLocalStorage();
    const grant = await server.client(t, { ttlMs: 15_000 }).acquire("context");
    const seen = new Promise((resolve) => storage.run("request 7", () => grant.onLost(() => resolve(storage.getStore()))));
    await server.revoke("context");
    assert.equal(await Promise.all([seen, grant.waitLost()]).then(([store]) => store), "request 7");
  });
});

describe("close", { concurrency: true }, () => {
  test("it tells a callback that waits for its signal, and frees the lock only after that has settled", async (t) => {
    const client = server.client(t);
    let closing;
    const work = async (grant) => {
      const aborted = once(grant.signal, "abort");
      closing = client.close({ graceMs: Infinity });
      await aborted;
      await assert.rejects(server.client(t).acquire("graceful", { waitMs: 0 }), { code: "busy" });
    };
    await assert.rejects(client.withLock("graceful", work), { reason: "closed" });
    await closing;
    await server.untilFree("graceful");
  });

  // The call used to wait for the very callback that awaited it.
  test("a job can await it, and still succeeds", async (t) => {
    const client = server.client(t);
    await client.runOnceFor("inside", "monday", async ({ signal }) => {
      await client.inspect("inside");
      await client.close({ graceMs: Infinity });
      signal.throwIfAborted();
    });
    assert.equal((await server.runs("inside"))[0].outcome, "succeeded");
  });

  test("any other callback can await it too", async (t) => {
    const client = server.client(t);
    await client.withLock("plain", () => client.inspect("plain").then(() => client.close({ graceMs: Infinity })));
  });

  serverTest("under a grace of 0, a running callback keeps its lock-delay, and the other locks are freed", async (t) => {
    const client = server.client(t, { ttlMs: 8000 });
    await new Promise((resolve) => client.withLock("stuck", { lockDelayMs: 3_600_000 }, () => new Promise(() => resolve())));
    const other = await client.acquire("beside");
    await client.close({ graceMs: 0 });
    await assert.rejects(other.release(), { reason: "closed" });
    await server.untilFree("beside", "stuck");
    assert.equal((await server.lock("stuck")).closedCause, "lock-delay");
  });

  test("the thread ends with the last client, and starts again with the next", async () => {
    const output = await runScript(`
      const workers = [];
      process.on("worker", (worker) => workers.push(worker));
      const running = () => workers.filter((worker) => worker.threadId >= 0).length;
      const create = () => new Client({ ...${JSON.stringify(server.options)}, ttlMs: 120_000 });
      const [first, second] = [create(), create()];
      await Promise.all([first.withLock("thread", () => {}), second.acquire("thread/2")]);
      await first.close();
      console.log(running());
      await second.close({ graceMs: 0 });
      console.log(running());
      const third = create();
      const opening = third.acquire("thread").catch((error) => error.code);
      await third.close();
      console.log(await opening, running(), workers.length);`);
    assert.equal(output, "1\n0\ninvalid 0 2\n");
  });
});
