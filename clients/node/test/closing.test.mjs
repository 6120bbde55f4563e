// close() used to free a lock after the grace, so that the successor started beside the running callback.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Schedule } from "holdfast-client";
import { serverTest, startBackend } from "./support/backend.mjs";
import { runScript } from "./support/processes.mjs";
import { startProxy } from "./support/proxy.mjs";

const server = await startBackend();
after(() => server.stop());

const calls = {
  callback: (client, lock, work) => client.withLock(lock, work),
  key: (client, lock, work) => client.runOnceFor(lock, "monday", work),
  schedule: (client, lock, work) => client.runOnceFor(lock, new Schedule("@yearly", "UTC"), work),
  set: (client, lock, work) => client.withLocks([lock, `${lock}/other`], work),
  election: (client, lock, work) => client.lead(lock, work),
};

/** Starts work that goes on until `finish` is called. */
async function startWork(call, client, lock) {
  const [started, finished] = [Promise.withResolvers(), Promise.withResolvers()];
  const work = (held) => {
    started.resolve(held);
    return finished.promise;
  };
  const ending = call(client, lock, work).catch((error) => error.reason);
  return { held: await started.promise, finish: finished.resolve, ending };
}

function assertHeld(t, lock) {
  return assert.rejects(server.client(t).acquire(lock, { waitMs: 0 }), { code: "busy" });
}

describe("work that ignores close", { concurrency: true }, () => {
  for (const [kind, call] of Object.entries(calls)) {
    test(`is told, and keeps its lock until it returns: ${kind}`, async (t) => {
      const client = server.client(t, { ttlMs: kind === "schedule" ? undefined : 120_000 });
      const { held, finish, ending } = await startWork(call, client, kind);
      const handle = await client.acquire(`${kind}/handle`);
      await client.close({ graceMs: 10 });
      assert.equal(held.signal.reason.reason, "closed");
      await assertHeld(t, `${kind}/handle`);
      await assert.rejects(handle.release(), { reason: "closed" });
      await server.untilFree(`${kind}/handle`);
      await assertHeld(t, kind);
      finish();
      assert.equal(await ending, kind === "election" ? undefined : "closed");
      await server.untilFree(kind);
    });

    test(`does not keep the process alive: ${kind}`, async (t) => {
      const output = await runScript(`
        const { Schedule } = holdfast;
        const client = new Client(${JSON.stringify({ ...server.options, ttlMs: 3_600_000 })});
        await new Promise((started) => (${call})(client, "exit/${kind}", () => new Promise(() => started())));
        await client.close({ graceMs: 10 });
        console.log("closed");`);
      assert.equal(output, "closed\n");
      await assertHeld(t, `exit/${kind}`);
    });
  }

  test("is renewed for longer than a TTL", async (t) => {
    const client = server.client(t, { ttlMs: 10_000 });
    const { finish } = await startWork(calls.callback, client, "renewed");
    await client.close({ graceMs: 10 });
    await assert.rejects(server.client(t).acquire("renewed", { waitMs: 12_000 }), { code: "busy" });
    finish();
    await server.untilFree("renewed");
  });

  // The session counted that release against the callback's lock, and ended as idle after a sixth of its TTL.
  serverTest("keeps its lock while the release of a grant keeps failing", async (t) => {
    const refuseRelease = ({ url }, response) => url.endsWith("/Release") && response.writeHead(403).end();
    const { address, paths } = await startProxy(server.address, undefined, refuseRelease);
    const client = server.client(t, { servers: address, ttlMs: 30_000 });
    await startWork(calls.callback, client, "unreleased");
    const handle = await client.acquire("unreleased/handle");
    await client.close({ graceMs: 10 });
    void handle.release().catch(() => {});
    await assert.rejects(server.client(t).acquire("unreleased", { waitMs: 8000 }), { code: "busy" });
    assert.ok(paths.some((path) => path.endsWith("/Release")));
  });

  test("does not hold back the lock of work that returns", async (t) => {
    const client = server.client(t);
    await startWork(calls.callback, client, "slow");
    const { finish } = await startWork(calls.callback, client, "quick");
    await client.close({ graceMs: 10 });
    finish();
    await server.untilFree("quick");
    await assertHeld(t, "slow");
  });

  for (const graces of [[0], [10, 0]]) {
    test(`loses its lock under a grace of ${graces.join(" and then ")}`, async (t) => {
      const client = server.client(t, { ttlMs: 3_600_000 });
      await startWork(calls.callback, client, `grace/${graces}`);
      for (const graceMs of graces) await client.close({ graceMs });
      await server.untilFree(`grace/${graces}`);
    });
  }
});

// close() used to free it, also under `await using`.
describe("a grant that is not released", { concurrency: true }, () => {
  const options = JSON.stringify({ ...server.options, ttlMs: 3_600_000 });

  test("is told, and keeps its locks, which one warning names", async () => {
    const output = await runScript(`
      process.removeAllListeners("warning").on("warning", ({ message }) => console.log(message));
      const [client, other] = [new Client(${options}), new Client(${options})];
      await (await client.acquire("kept/released")).release();
      const [grant, set] = [await client.acquire("kept/a"), await client.acquireAll(["kept/b", "kept/c"])];
      await client.close({ graceMs: Infinity });
      await client.close();
      const isFree = async (lock) => (await other.inspect(lock)).holders.length === 0;
      console.log(await isFree("kept/a"), await isFree("kept/c"), grant.signal.reason.reason);
      await Promise.allSettled([grant.release(), set.release()]);
      await other.withLocks(["kept/a", "kept/b", "kept/c"], () => console.log("free"));`);
    assert.match(output, /^the client is closed, but keeps .*: "kept\/a", "kept\/b", "kept\/c"; .*\nfalse false closed\nfree\n$/);
  });

  test("is named even if the process exits at once", async () => {
    const output = await runScript(`
      process.removeAllListeners("warning").on("warning", ({ message }) => console.log(message));
      const client = new Client(${options});
      await using grant = await client.acquire("exiting");
      await client.close();
      process.exit();`);
    assert.match(output, /keeps .*: "exiting"/);
    assert.equal((await server.lock("exiting")).holders.length, 1);
  });

  for (const when of ["before", "after"]) {
    test(`is freed if it is collected ${when} the close`, async () => {
      const output = await runScript(`
        (await import("node:v8")).setFlagsFromString("--expose-gc");
        const collect = (await import("node:vm")).runInNewContext("gc");
        const dropped = new Promise((resolve) => process.removeAllListeners("warning").on("warning", resolve));
        const [client, other] = [new Client(${options}), new Client(${options})];
        const grants = [];
        await client.acquire("collected/${when}").then((grant) => void grants.push(grant));
        if (${when === "after"}) await client.close();
        grants.pop();
        const timer = setInterval(collect, 50);
        await dropped;
        await client.close();
        await other.withLock("collected/${when}", () => console.log("free"));
        clearInterval(timer);`);
      assert.equal(output, "free\n");
    });
  }

  test("is freed when the process has nothing left to do", async () => {
    await runScript(`
      process.removeAllListeners("warning");
      const client = new Client(${options});
      globalThis.grant = await client.acquire("left");
      await client.close();`);
    await server.untilFree("left");
  });
});
