// Semaphores and shared locks follow the same rules on a server and on the engine.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { startBackend } from "./support/backend.mjs";

const server = await startBackend();
after(() => server.stop());

/** Returns the mode and the slot of a token, such as x2. */
const modeOf = ({ token }) => token.split(".")[2];
const tokensOf = (grants) => grants.map(({ token }) => token);

test("waiters get the freed slots in order", async (t) => {
  const [client, other] = [server.client(t), server.client(t)];
  const terms = { limit: 3 };
  const held = [];
  while (held.length < 3) held.push(await other.acquire("slots", terms));
  assert.deepEqual(held.map(modeOf), ["x0", "x1", "x2"]);
  await assert.rejects(client.acquire("slots", { ...terms, waitMs: 0 }), { name: "BusyError" });
  await assert.rejects(other.acquire("slots", { ...terms, waitMs: 0 }), { name: "HeldByYouError" });
  const waits = [client.acquire("slots", terms), client.acquire("slots", terms)];
  await server.untilWaiters("slots", 2);
  const { holders, waiters } = await client.inspect("slots");
  assert.deepEqual(tokensOf(holders), tokensOf(held));
  assert.deepEqual([waiters, holders.some(({ shared }) => shared)], [2, false]);

  await held[2].release();
  const first = await waits[0];
  assert.equal((await client.inspect("slots")).waiters, 1);
  await held[0].release();
  const second = await waits[1];
  assert.deepEqual([first, second].map(modeOf), ["x2", "x0"]);
  assert.ok(held[2].tokenNumber < first.tokenNumber && first.tokenNumber < second.tokenNumber);
});

test("another limit is refused, also in a call that would wait", async (t) => {
  const [client, other] = [server.client(t), server.client(t)];
  const refusal = (limit) => ({ name: "LimitError", message: new RegExp(`in use with limit ${limit}:`) });
  const permit = await other.acquire("limits", { limit: 1000 });
  for (const terms of [{ limit: 2 }, { shared: true }, { onceFor: "monday" }, {}]) {
    await assert.rejects(client.withLock("limits", terms, assert.fail), refusal(1000));
    await assert.rejects(client.withLock("limits", { ...terms, waitMs: 0 }, assert.fail), refusal(1000));
  }
  await permit.release();
  const sole = await other.acquire("limits");
  await assert.rejects(client.tryAcquire("limits", { limit: 2 }), refusal(1));
  await sole.release();
  assert.equal(await client.withLock("limits", { limit: 2 }, modeOf), "x0");
});

test("readers share a token, and pass no writer", async (t) => {
  const [client, other] = [server.client(t), server.client(t)];
  const readers = [await client.acquire("pages", { shared: true }), await other.acquire("pages", { shared: true })];
  assert.deepEqual([readers[0].token, modeOf(readers[0])], [readers[1].token, "s0"]);
  assert.deepEqual((await client.inspect("pages")).holders.map(({ shared }) => shared), [true, true]);
  const writing = server.client(t).acquire("pages");
  await server.untilWaiters("pages", 1);
  const reading = client.acquire("pages", { shared: true });
  await server.untilWaiters("pages", 2);

  await readers[0].release();
  assert.equal((await client.inspect("pages")).waiters, 2);
  await readers[1].release();
  const writer = await writing;
  assert.equal((await client.inspect("pages")).waiters, 1);
  await writer.release();
  assert.ok(readers[0].tokenNumber < writer.tokenNumber && writer.tokenNumber < (await reading).tokenNumber);
});

test("one release admits all readers", async (t) => {
  const client = server.client(t);
  const writer = await client.acquire("crowd");
  const waits = Array.from({ length: 40 }, () => client.acquire("crowd", { shared: true }));
  await server.untilWaiters("crowd", waits.length);
  await writer.release();
  const readers = await Promise.all(waits);
  assert.equal(new Set(tokensOf(readers)).size, 1);
  await Promise.all(readers.map((reader) => reader.release()));
});

describe("one of several grants ends alone", { concurrency: true }, () => {
  for (const [kind, terms] of Object.entries({ permit: { limit: 2 }, reader: { shared: true } })) {
    const ends = { revoked: {}, "held too long": { maxHoldMs: 1000 } };
    for (const [end, options] of Object.entries(ends)) {
      const lock = `a ${kind} that is ${end}`;
      test(lock, async (t) => {
        const client = server.client(t, { ttlMs: 20_000 });
        const ending = await client.acquire(lock, { ...terms, ...options });
        const kept = await client.acquire(lock, terms);
        if (end === "revoked") await server.revoke(lock);
        if (!ending.signal.aborted) await once(ending.signal, "abort");
        assert.match(ending.signal.reason.message, end === "revoked" ? /revoked/ : /max/);
        await ending.release().catch(() => {});
        assert.deepEqual(tokensOf((await client.inspect(lock)).holders), [kept.token]);
        assert.equal(kept.signal.aborted, false);
      });
    }
  }
});
