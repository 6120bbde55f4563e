import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { startBackend } from "./support/backend.mjs";

const server = await startBackend();
after(() => server.stop());

test("a set is merged, sorted by UTF-8 bytes, and armed once all of it is held", async (t) => {
  const armed = [];
  const gate = (name) => ({
    async arm({ lock }) {
      assert.equal((await server.lock("\u{1F600}")).holders.length, 1);
      armed.push(`${name} ${lock}`);
    },
  });
  const entries = ["\u{1F600}", "\uFF5E", { name: "a", shared: true, arm: [gate("own")] }, "\uFF5E"];
  await server.client(t).withLocks(entries, { arm: [gate("set")] }, (locks) => {
    assert.deepEqual(Array.from(locks, ({ lock }) => lock), ["a", "\uFF5E", "\u{1F600}"]);
    assert.match(locks.get("a").token, /\.s0\.a$/);
    assert.equal(locks.get("a").release, undefined);
    assert.throws(() => locks.get("b"), { code: "invalid" });
  });
  assert.deepEqual(armed, ["set a", "own a", "set \uFF5E", "set \u{1F600}"]);
  await server.untilFree("a", "\uFF5E", "\u{1F600}");
});

test("sets that name their locks in opposite orders do not deadlock", async (t) => {
  const worker = async (names) => {
    const client = server.client(t);
    for (let i = 0; i < 10; i++) await client.withLocks(names, (locks) => locks.check());
  };
  await Promise.all([worker(["x", "y", "z"]), worker(["z", "y", "x"]), worker(["y", "x"])]);
  await server.untilFree("x", "y", "z");
});

for (const position of [0, 1, 2]) {
  test(`a failure at member ${position} leaves nothing held or queued`, async (t) => {
    const names = [0, 1, 2].map((i) => `position${position}/${i}`);
    const lock = names[position];
    const client = server.client(t);
    const anchor = await client.acquire("anchor"); // Ending the session would hide a leak.
    const blocker = await server.client(t).acquire(lock);
    for (const waitMs of [0, 150]) await assert.rejects(client.acquireAll(names, { waitMs }), { code: "busy" });
    await assert.rejects(client.acquireAll([lock], { waitMs: 0 }), { lock });
    await server.untilWaiters(lock, 0);

    const controller = new AbortController();
    const aborted = assert.rejects(client.acquireAll(names, { signal: controller.signal }), { name: "AbortError" });
    await server.untilWaiters(lock, 1);
    controller.abort();
    await aborted;
    await blocker.release();
    await server.untilFree(...names);

    const gate = { arm: async (held) => assert.notEqual(held.lock, lock) };
    await assert.rejects(client.acquireAll(names, { arm: [gate] }), { code: "ERR_ASSERTION" });
    await server.untilFree(...names);
    await anchor.release();
  });
}

const losses = {
  revoked: (name) => server.revoke(name),
  "session-ended": async (name) => server.expel((await server.lock(name)).holders[0].sessionId),
};
for (const [reason, lose] of Object.entries(losses)) {
  test(`losing an earlier member ends the wait: ${reason}`, async (t) => {
    const [first, second] = [`${reason}/1`, `${reason}/2`];
    const blocker = await server.client(t).acquire(second);
    const rejected = assert.rejects(server.client(t, { ttlMs: 15_000 }).acquireAll([first, second]), { reason, lock: first });
    await server.untilWaiters(second, 1);
    await lose(first);
    await rejected;
    await blocker.release();
    await server.untilFree(first, second);
  });
}

test("losing one member aborts the set, and the others stay held until the work ends", async (t) => {
  const work = async (locks) => {
    await Promise.all([once(locks.signal, "abort"), server.revoke("held/2")]);
    assert.throws(() => locks.check(), { lock: "held/2" });
    assert.equal(locks.remainingMs(), 0);
    locks.get("held/1").check();
    assert.equal((await server.lock("held/1")).holders.length, 1);
  };
  await assert.rejects(server.client(t, { ttlMs: 15_000 }).withLocks(["held/1", "held/2"], work), { reason: "revoked", lock: "held/2" });
  await server.untilFree("held/1", "held/2");
});
