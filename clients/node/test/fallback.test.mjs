import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { until } from "./support/processes.mjs";
import { startProxy } from "./support/proxy.mjs";
import { releasedBinary } from "./support/releases.mjs";
import { Server } from "./support/server.mjs";

const server = await Server.start();
after(() => server.stop());

/** Uses the main features through `servers`. */
async function exercise(t, service, servers, lock) {
  const client = service.client(t, { servers, label: "first", ttlMs: 30_000 });
  const other = service.client(t, { servers });
  const grant = await client.acquire(lock, { value: "here" });
  assert.equal((await other.inspect(lock)).value, "here");
  // A busy machine can delay the confirmation, and the wait then ends as unavailable.
  const busy = await until("a busy wait", () => other.acquire(lock, { waitMs: 50 }).catch((error) => error.holder && error));
  assert.deepEqual([busy.code, busy.holder.label], ["busy", "first"]);
  const order = [];
  const tasks = [0, 1, 2, 3, 4].map((i) => other.withLock(lock, () => order.push(i)));
  await service.untilWaiters(lock, 5);
  await until("a keepalive to report the waiters", () => grant.contended);
  await grant.release();
  await Promise.all(tasks);
  assert.deepEqual(order, [0, 1, 2, 3, 4]);
  await service.untilFree(lock);
}

describe("without frames", { concurrency: true }, () => {
  test("a proxy that removes the upgrade", async (t) => {
    const { address, paths } = await startProxy(server.address);
    await exercise(t, server, address, "plain");
    assert.ok(paths.some((path) => path.endsWith("/Release")));
  });

  for (const [behaviour, onUpgrade] of Object.entries({
    "refuses the upgrade": (socket) => socket.end("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"),
    "closes the connection": (socket) => socket.destroy(),
    "never answers the upgrade": (socket) => socket.resume(),
    "accepts the upgrade and then closes": (socket) => socket.end("HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: holdfast-frames/1\r\n\r\n"),
  })) {
    test(`a proxy that ${behaviour}`, async (t) => exercise(t, server, (await startProxy(server.address, onUpgrade)).address, behaviour));
  }
});

test("a server of the last release", async (t) => {
  const released = await Server.startProgram(await releasedBinary());
  try {
    await exercise(t, released, released.address, "released");
  } finally {
    t.after(() => released.stop());
  }
});
