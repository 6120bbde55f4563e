import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { Server } from "./support/server.mjs";

// An agent's default made the kernel probe each connection every second.
test("the kernel does not probe a connection between two keepalives", async (t) => {
  const server = await Server.start();
  t.after(() => server.stop());
  const setKeepAlive = t.mock.method(Socket.prototype, "setKeepAlive");
  const client = server.client(t, { ttlMs: 60_000 });
  await client.withLock("idle", () => {});
  await client.close();
  const delays = setKeepAlive.mock.calls.map((call) => call.arguments[1]);
  assert.deepEqual(new Set(delays), new Set([15_000]));
});
