import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, RefusedError } from "holdfast-client";
import { onServer, serverTest, startBackend } from "./support/backend.mjs";
import { start, until, unusedAddress } from "./support/processes.mjs";
import { Server, binary } from "./support/server.mjs";
import { warning } from "./support/warnings.mjs";

const server = await startBackend();
after(() => server.stop());

const untilStopped = (grant) => sleep(3_600_000, undefined, { signal: grant.signal });

describe("lead", { concurrency: true }, () => {
  test("it shares an election with holdfast elect", async (t) => {
    const args = ["elect", "shared", ...server.flags, "--ttl", "2m", ...(onServer ? ["--value", "go:80"] : []), "--", "sh", "-c", "echo primary; exec sleep 600"];
    const rival = await start(binary, args, /primary/, { stopSignal: "SIGTERM" });
    const client = server.client(t, { label: "node candidate" });
    if (onServer) await until("the primary's value", async () => (await client.inspect("shared")).value === "go:80");
    const show = onServer ? ["elect", "shared", "--show"] : ["lock", "get", "shared"];
    const shown = client.lead("shared", () => server.cli(...show), { value: onServer ? "node:80" : undefined });
    await server.untilWaiters("shared", 1);
    await rival.stop();
    assert.match(await shown, onServer ? /node:80/ : /node candidate/);
    await server.untilFree("shared");
  });

  test("it campaigns again after a loss, and holds the lock until resigned work has settled", async (t) => {
    const controller = new AbortController();
    const numbers = [];
    const work = async (grant) => {
      if (numbers.push(grant.tokenNumber) === 1) await server.revoke("again");
      else controller.abort();
      await untilStopped(grant).finally(async () => assert.equal((await server.lock("again")).holders.length, 1));
    };
    assert.equal(await server.client(t, { ttlMs: 30_000 }).lead("again", { signal: controller.signal }, work), undefined);
    assert.ok(numbers.length === 2 && numbers[1] > numbers[0]);
    await server.untilFree("again");
  });

  test("it rejects with an error of the work, and resolves when its client is closed", async (t) => {
    const client = server.client(t);
    const failure = new Error("failed");
    await assert.rejects(client.lead("ends", () => Promise.reject(failure)), failure);
    const campaigns = [client.lead("ends", untilStopped), client.lead("ends", untilStopped)];
    await server.untilWaiters("ends", 1);
    await client.close();
    assert.deepEqual(await Promise.all(campaigns), [undefined, undefined]);
    await assert.rejects(client.lead("ends", assert.fail), { code: "invalid" });
  });

  test("it campaigns again after a gate has refused its token", async (t) => {
    const terms = [() => Promise.reject(new Error("wrapped", { cause: new RefusedError("stale", "refused") })), () => "second"];
    assert.equal(await server.client(t).lead("refused", () => terms.shift()()), "second");
  });

  serverTest("it outlasts an outage, and so does a wait with a limit", async (t) => {
    const servers = await unusedAddress();
    const client = new Client({ servers, ttlMs: 120_000 });
    const logged = warning(/campaign for "late" continues/);
    const result = client.lead("late", () => "primary");
    const job = client.withLock("job", { waitMs: 600_000 }, () => "ran");
    await logged;
    const late = await Server.start("--listen", servers);
    t.after(() => client.close().then(late.stop));
    assert.deepEqual(await Promise.all([result, job]), ["primary", "ran"]);
  });
});

test("inspect describes a lock, and tryAcquire returns null while it is taken", async (t) => {
  const client = server.client(t, { label: "owner" });
  assert.deepEqual(await client.inspect("seen"), { lock: "seen", holders: [], value: undefined, valueBytes: undefined, waiters: 0, opensInMs: 0 });
  const grant = await client.tryAcquire("seen");
  const { holders } = await client.inspect("seen");
  assert.deepEqual([holders[0].label, holders[0].token, holders[0].tokenNumber], ["owner", grant.token, grant.tokenNumber]);
  assert.equal(grant.tokenNumber, BigInt((await server.lock("seen")).holders[0].tokenNumber));
  assert.deepEqual(JSON.parse(JSON.stringify(holders)), [{ ...holders[0], tokenNumber: String(grant.tokenNumber) }]);
  assert.deepEqual(globalThis.structuredClone(holders), holders);
  assert.equal(await client.tryAcquire("seen"), null);
});

serverTest("inspect shows a value and a period, during which tryAcquire returns null", async (t) => {
  const client = server.client(t);
  const grant = await client.tryAcquire("period", { value: "grün", oncePerMs: 3_600_000 });
  const { value, valueBytes, opensInMs } = await client.inspect("period");
  assert.deepEqual([value, valueBytes.length, opensInMs > 0], ["grün", 5, true]);
  await grant.release();
  assert.equal(await client.tryAcquire("period"), null);
});

test("a key runs again after rememberMs", async (t) => {
  const client = server.client(t);
  const options = { onceFor: "monday", rememberMs: 1000 };
  await client.withLock("forgotten", options, () => {});
  await until("the key to be forgotten", () => client.withLock("forgotten", options, () => true).catch((error) => assert.equal(error.code, "closed")));
});
