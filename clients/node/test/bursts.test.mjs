import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { serverTest, startBackend } from "./support/backend.mjs";
import { startProxy } from "./support/proxy.mjs";

const server = await startBackend();
after(() => server.stop());

const range = (length) => Array.from({ length }, (_, i) => i);

/** Has `count` tasks wait for one lock, while their client holds it and another. */
async function checkBurst(client, lock, count) {
  const [bystander, first] = [await client.acquire(`${lock}/held`), await client.acquire(lock)];
  const order = [];
  const tasks = range(count).map((i) => client.withLock(lock, () => order.push(i)));
  await client.withLock(`${lock}/other`, () => {});
  assert.equal(await client.tryAcquire(lock), null);
  await first.release();
  await Promise.all(tasks);
  assert.deepEqual(order, range(count));
  await bystander.release();
}

describe("bursts", { concurrency: true }, () => {
  // Together with the holders, that is more than the service allows one session.
  test("10,000 tasks are served in order, while a holder keeps its lock", (t) => checkBurst(server.client(t), "hot", 10_000));

  serverTest("without frames, more tasks than connections are served in order", async (t) => {
    const { address } = await startProxy(server.address);
    await checkBurst(server.client(t, { servers: address }), "unary", 300);
  });

  test("more names than a session may have are all granted", async (t) => {
    const client = server.client(t);
    const results = await Promise.all(range(11_000).map((i) => client.withLock(`name/${i}`, () => i)));
    assert.deepEqual(results, range(11_000));
  });

  serverTest("without frames, waits for more names than connections leave room for a free lock", async (t) => {
    const names = range(270).map((i) => `crowd/${i}`);
    const held = await server.client(t).acquireAll(names);
    const client = server.client(t, { servers: (await startProxy(server.address)).address });
    const waits = names.map((name) => client.withLock(name, () => name));
    await client.withLock("crowd/free", () => {});
    await held.release();
    assert.deepEqual(await Promise.all(waits), names);
  });

  test("waiters keep their order when their session ends", async (t) => {
    const grant = await server.client(t).acquire("expelled");
    const client = server.client(t);
    const order = [];
    const tasks = range(50).map((i) => client.withLock("expelled", () => order.push(i)));
    await server.untilWaiters("expelled", 50);
    await server.expel((await server.lock("expelled")).queue[0].sessionId);
    await server.untilWaiters("expelled", 50);
    await grant.release();
    await Promise.all(tasks);
    assert.deepEqual(order, range(50));
  });

  test("waiters that are held back can time out and be cancelled", async (t) => {
    const client = server.client(t);
    const grant = await client.acquire("backlog");
    const controller = new AbortController();
    const waits = Promise.allSettled(range(1100).map(() => client.acquire("backlog", { signal: controller.signal })));
    await server.untilWaiters("backlog", 1000);
    await assert.rejects(client.acquire("backlog", { waitMs: 10 }), { code: /busy|unavailable/ });
    const last = client.withLock("backlog", () => "served");
    controller.abort("enough");
    assert.ok((await waits).every(({ reason }) => reason === "enough"));
    await grant.release();
    assert.equal(await last, "served");
  });
});
