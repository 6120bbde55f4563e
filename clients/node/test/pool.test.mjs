// Checks the state that a pool passes to the decision, on a virtual clock.
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { mock, test } from "node:test";
import { TLSSocket } from "node:tls";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

const contents = ["rpc/pool", "cancellation"].map((name) => `export * from "./${name}.ts";`).join("");
const stdin = { contents, resolveDir: fileURLToPath(new URL("../src", import.meta.url)) };
const [{ text }] = buildSync({ stdin, bundle: true, platform: "node", format: "esm", write: false }).outputFiles;

// The client keeps the clock that it finds while it loads.
let nowMs = 0;
const clock = mock.method(performance, "now", () => nowMs);
const { Cancellation, Pool } = await import(`data:text/javascript,${encodeURIComponent(text)}`);
clock.mock.restore();

/** Asks two servers for five seconds, the second from 500 ms on. Returns the times of their greetings, which get no answer. */
async function greetingTimes(SocketType, { firstIsKept = false } = {}) {
  const accepted = () => Object.create(SocketType.prototype, { connecting: { value: false }, destroyed: { value: false } });
  const times = [[], []];
  const pools = times.map((sent, i) => {
    const idle = firstIsKept && i === 0 ? [accepted()] : [];
    const send = (greeting) => {
      sent.push(nowMs);
      greeting.socket = idle.pop() ?? accepted();
      return new Promise(() => {});
    };
    return new Pool("server", { freeSockets: { idle } }, { ttlMs: 15_000 }, send, () => pools);
  });
  const cancellation = new Cancellation();
  const calls = [];
  for (nowMs = 0; nowMs < 5000; nowMs += 250) {
    for (const pool of nowMs < 500 ? pools.slice(0, 1) : pools) calls.push(pool.greet(60_000, cancellation));
  }
  cancellation.cancel(new Error("the test is over"));
  await Promise.allSettled(calls);
  return times;
}

test("silent TLS servers share one repeated handshake", async () => {
  const [first, second] = await greetingTimes(TLSSocket);
  assert.deepEqual({ first, second }, { first: [0, 2500], second: [500, 4500] });
});

test("servers without TLS are repeated independently", async () => {
  const [first, second] = await greetingTimes(Socket);
  assert.deepEqual({ first, second }, { first: [0, 2000, 4000], second: [500, 2500, 4500] });
});

test("a kept connection gets more time, and delays no handshake", async () => {
  const [first, second] = await greetingTimes(TLSSocket, { firstIsKept: true });
  assert.deepEqual({ first, second }, { first: [0, 3750], second: [500, 2500] });
});
